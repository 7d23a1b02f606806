version=$(cloud-init --version 2>&1) || { echo "it has no cloud-init: set its address in the guest" >&2; exit 1; }
version=${version##* }
case $version in
[0-9].*|1[0-9].*|20.*|21.1*|21.2*) echo "its cloud-init $version is older than 21.3: recreate the guest, or set its address in it" >&2; exit 1 ;;
esac
if grep -qs '^[^#]*config: *disabled' /etc/cloud/cloud.cfg /etc/cloud/cloud.cfg.d/*.cfg; then
	echo "its cloud-init is told to leave the network alone (/etc/cloud/cloud.cfg.d): set its address in the guest" >&2
	exit 1
fi
mkdir -p /etc/cloud/cloud.cfg.d || exit 1
printf 'updates:\n  network:\n    when: [boot]\n' >/etc/cloud/cloud.cfg.d/90-hl-agent.cfg
