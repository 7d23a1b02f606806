bytes=$1 guard=$2
for unit in k3s k3s-agent "${server_unit:-k3s}" "${agent_unit:-k3s}"; do
	file=/etc/systemd/system/$unit.service.d/hl-mounts.conf
	if [ -z "$guard" ]; then
		rm -f "$file" || exit 1
		continue
	fi
	mkdir -p "${file%/*}" && printf %s "$guard" >"$file.new" && mv "$file.new" "$file" || exit 1
done
# A lost connection must not leave half a file: the guest would not boot.
new=/etc/fstab.hl-new
cp -p /etc/fstab $new && cat >$new && [ "$(wc -c <$new)" -eq "$bytes" ] && sync && mv $new /etc/fstab && sync || exit 1
systemctl daemon-reload
