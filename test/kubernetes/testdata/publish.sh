# Puts a newer version of one package into the guests' repository. Like a kernel, that package asks for a reboot.
# With an argument, it publishes a package of that name instead, which needs no reboot.
mkdir -p /run/site/shared/repository
cd /run/site/shared/repository || exit
version=$(date +%s%N)
name=${1:-needs-reboot}
file=${name}_$version.deb
rm -rf package
mkdir -p package/DEBIAN package/etc
echo "$version" >"package/etc/$name"
printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: a test\n' "$name" "$version" >package/DEBIAN/control
printf '#!/bin/sh\ntouch /run/reboot-required\n' >package/DEBIAN/postinst
chmod 755 package/DEBIAN/postinst
[ $# -eq 0 ] || rm package/DEBIAN/postinst
dpkg-deb -Znone --build package "$file" >/dev/null
cat package/DEBIAN/control - >Packages <<END
Filename: ./$file
Size: $(stat -c %s "$file")
SHA256: $(sha256sum <"$file" | cut -c-64)
END
printf 'Date: %s\nSHA256:\n %s %s Packages\n' "$(date -Ru)" "$(sha256sum <Packages | cut -c-64)" "$(stat -c %s Packages)" >Release
