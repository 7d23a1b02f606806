trap '' HUP PIPE
log=$(mktemp) || exit 1
DEBIAN_FRONTEND=noninteractive dpkg --force-confdef --force-confold "$@" >"$log" 2>&1 </dev/null
code=$?
cat "$log"
rm -f -- "$log"
exit $code
