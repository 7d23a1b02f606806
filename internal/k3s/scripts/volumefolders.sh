# The arguments are k3s's storage folder, and then further paths. Prints what each volume has. It starts no program.
storage=$1
shift

# describe prints the state of the path $1 under the name $2.
describe() {
	state=files
	if [ ! -e "$1" ]; then
		state=missing
	elif [ -d "$1" ]; then
		state=empty
		for entry in "$1"/* "$1"/.*; do
			case ${entry##*/} in . | .. | lost+found) continue ;; esac
			if [ -e "$entry" ] || [ -L "$entry" ]; then
				state=files
				break
			fi
		done
	fi
	printf '%s %s\n' "$state" "$2"
}

# While k3s is removed, the volumes can wait beside its folder.
for folder in "$storage"/* /var/lib/rancher/hl-storage/*; do
	if [ -e "$folder" ] && [ "${folder##*/}" != lost+found ]; then describe "$folder" "$storage/${folder##*/}"; fi
done
for folder in "$@"; do
	describe "$folder" "$folder"
done
