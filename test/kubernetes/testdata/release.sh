# Offers a version of the stand-in for k3s, as the files that the Spec names. Argument: that version.
cd /run/site/lab/files || exit
sed "s/@VERSION@/$1/" /run/site/shared/scripts/k3s.sh >stand-in
# The lab's install script follows the official one, but its killall knows no real pods.
sed 's|^create_killall$|install /run/site/shared/scripts/k3s-killall.sh /usr/local/bin/|' install.sh >install-stand-in.sh
grep -q scripts/k3s-killall.sh install-stand-in.sh
