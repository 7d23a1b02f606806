#!/bin/sh
# Installs hlctl from bin/install/ below PREFIX. The package for Proxmox VE hosts goes beside the
# program, where hlctl looks for it. make install calls it, also on macOS.
set -eu

cd "$(dirname "$0")/../.."
lib=$PREFIX/lib/homelab man=$PREFIX/share/man/man1 completions=$PREFIX/share/bash-completion/completions
mkdir -p "$lib" "$PREFIX/bin" "$man" "$completions"
rm -f "$lib"/homelab_*.deb
cp bin/install/homelab_*_amd64.deb "$lib/"
install -m 755 bin/install/hlctl-* "$lib/hlctl"
ln -sf ../lib/homelab/hlctl "$PREFIX/bin/hlctl"
cp bin/install/man/hlctl.1 bin/install/man/hlctl-*.1 "$man/"
cp bin/install/completions/hlctl.bash "$completions/hlctl"

echo "installed: $PREFIX/bin/hlctl"
case :$PATH: in
*:"$PREFIX/bin":*) ;;
*) echo "hlctl is not on your PATH yet; to add it: export PATH=\"$PREFIX/bin:\$PATH\"" ;;
esac
echo "next: hlctl init root@HOST, with the address of a Proxmox VE host"
