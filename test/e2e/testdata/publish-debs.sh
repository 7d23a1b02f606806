# Makes a repository of small packages, and the machine's only one. Arguments: its name, its address, and for each
# package NAME=VERSION. The name decides what a package does.
dir=/var/lib/homelab/repositories/$1 url=$2/$1
shift 2
mkdir -p "$dir"
cd "$dir" || exit
for package; do
	name=${package%=*} version=${package#*=} root=$(mktemp -d)
	mkdir "$root/DEBIAN" "$root/etc" "$root/boot"
	chmod 755 "$root"
	touch "$root/etc/$name.file" # or dpkg lets the package disappear
	printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: a test\n' "$name" "$version" >"$root/DEBIAN/control"
	postinst=true
	case $package in
	app=*)
		echo "setting = $version" >"$root/etc/app.conf"
		echo /etc/app.conf >"$root/DEBIAN/conffiles"
		[ "$version" != 3 ] || echo 'Conflicts: old-tool' >>"$root/DEBIAN/control"
		;;
	slow=1) ;;
	slow=*) postinst='echo began >>/run/slow; until [ -e /run/go-on ]; do sleep 0.1; done' ;;
	broken=2) postinst='[ -e /run/mended ]' ;;
	dependent=*) echo 'Depends: dependency' >>"$root/DEBIAN/control" ;;
	rival=2) echo 'Conflicts: pve-manager' >>"$root/DEBIAN/control" ;;
	bus=2) postinst='touch /run/reboot-required; echo dbus >>/run/reboot-required.pkgs' ;; # as dbus.postinst does
	proxmox-kernel=* | proxmox-default-kernel=*) echo "Depends: proxmox-kernel-$version-pve" >>"$root/DEBIAN/control" ;;
	proxmox-kernel-*)
		kernel=${name#proxmox-kernel-}
		echo "$kernel" >"$root/boot/vmlinuz-$kernel"
		postinst="mkdir -p /lib/modules/$kernel; /etc/kernel/postinst.d/dkms $kernel"
		;;
	esac
	printf '#!/bin/sh\n%s\n' "$postinst" >"$root/DEBIAN/postinst"
	chmod 755 "$root/DEBIAN/postinst"
	file=${name}_$version.deb
	dpkg-deb -Znone --build "$root" "$file" >/dev/null
	cat "$root/DEBIAN/control" - >>Packages <<-EOF
		Filename: ./$file
		Size: $(stat -c %s "$file")
		SHA256: $(sha256sum <"$file" | cut -c-64)

	EOF
done
printf 'Date: %s\nSHA256:\n %s %s Packages\n' "$(date -Ru)" "$(sha256sum <Packages | cut -c-64)" "$(stat -c %s Packages)" >Release
echo "deb [trusted=yes] $url ./" >/etc/apt/sources.list
