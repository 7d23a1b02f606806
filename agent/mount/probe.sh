# The arguments are the folder of the records, and then folders. Prints the records, and each folder that has files.
records=$1
shift
for record in "$records"/*.json; do
	[ ! -f "$record" ] || cat "$record"
done
for folder in "$@"; do
	if mountpoint -q "$folder"; then continue; fi
	files=$folder
	# Earlier releases put the volumes of pods aside when they removed k3s.
	[ "$folder" != /var/lib/rancher/k3s/storage ] || [ -e "$folder" ] || files=/var/lib/rancher/hl-storage
	[ ! -d "$files" ] || [ -z "$(ls -A "$files")" ] || echo "$folder"
done
