newest=
for folder in "$1".? "$1".?? "$1"; do
	if [ -L "$folder/agent-token" ]; then
		newest=
	elif [ -e "$folder/agent-token" ]; then
		newest=$folder/agent-token
	fi
done
[ -z "$newest" ] || cat "$newest"
