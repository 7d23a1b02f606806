cd && umask 077 && mkdir -p .ssh && touch .ssh/authorized_keys || exit 1
# shellcheck disable=SC2094 # tail has read the file before echo appends to it
grep -qF "$1" .ssh/authorized_keys || {
	[ -z "$(tail -c 1 .ssh/authorized_keys)" ] || echo
	echo "$1 hl-agent"
} >>.ssh/authorized_keys
chmod go-w .ssh .ssh/authorized_keys || exit 1
if command -v restorecon >/dev/null; then restorecon -R .ssh || :; fi
