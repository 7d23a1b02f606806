# shellcheck shell=sh
# Prepares a container for a real kubelet: containerd runs, and has the image test.invalid/busybox:1.
set -eu
ln -sf /dev/null /dev/kmsg
# The kubelet sets these, and gets plain files in their place.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops; do
	file=$(mktemp)
	echo 0 >"$file"
	mount --bind "$file" /proc/sys/$setting
done
mount --make-rshared /

# A container has no control groups of its own to give.
printf '#!/bin/sh\nexec /usr/sbin/runc --rootless=true "$@"\n' >/usr/local/bin/runc-rootless
chmod +x /usr/local/bin/runc-rootless
cat >/etc/containerd/config.toml <<'END'
version = 2
root = "/data/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "test.invalid/busybox:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "/usr/local/bin/runc-rootless"}
END
systemctl restart containerd

mkdir -p /tmp/image/root/bin
cd /tmp/image || exit
cp /usr/bin/busybox root/bin/
for program in sh sleep cat head httpd nslookup timeout wget; do
	ln -s busybox root/bin/$program
done
tar -C root -cf layer.tar .
printf '{"architecture":"%s","os":"linux","config":{"Cmd":["/bin/sleep","3600"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
	"$(dpkg --print-architecture)" "$(sha256sum <layer.tar | cut -d ' ' -f 1)" >config.json
echo '[{"Config":"config.json","RepoTags":["test.invalid/busybox:1"],"Layers":["layer.tar"]}]' >manifest.json
tar -cf - manifest.json config.json layer.tar | ctr -n k8s.io images import -
