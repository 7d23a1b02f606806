umask 077
t=$(mktemp "${1%/*}/.hlctl.XXXXXXXX") || exit 1
trap 'rm -f -- "$t"' EXIT
trap 'exit 1' HUP INT TERM PIPE
cat >"$t" || exit 1
n=$(wc -c <"$t")
if [ "$n" -ne "$3" ]; then echo "only $n of $3 bytes arrived" >&2; exit 1; fi
chmod "$2" "$t" && sync "$t" && mv -f -- "$t" "$1"
