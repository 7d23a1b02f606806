set -e
old=$1 server=$2
[ -d "$server/db" ] || exit 0
if [ -e "$old" ]; then
	n=1
	while [ -e "$old.$n" ]; do n=$((n + 1)); done
	mv -T "$old" "$old.$n"
fi
mv -T "$server" "$old"
