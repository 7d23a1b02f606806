# The arguments are k3s's storage folder, and then further paths. Prints what each volume has.
# If a volume exists, five more blocks tell where it is. Each follows a line //, which no file name can contain.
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

# The paths that exist replace the arguments.
given=$#
# While k3s is removed, the volumes can wait beside its folder.
for folder in "$storage"/* /var/lib/rancher/hl-storage/*; do
	if [ -e "$folder" ] && [ "${folder##*/}" != lost+found ]; then
		describe "$folder" "$storage/${folder##*/}"
		[ "$state" = missing ] || set -- "$@" "$folder"
	fi
done
while [ "$given" -gt 0 ]; do
	describe "$1" "$1"
	[ "$state" = missing ] || set -- "$@" "$1"
	shift
	given=$((given - 1))
done
[ $# -gt 0 ] || exit 0

block() {
	echo //
	"$@" || exit 1
}

block readlink -m "$@"
block stat -L -c %W "$@"
set -- /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-*
block printf '%s\n' "$@"
block readlink -m "$@"
block findmnt -rnvo SOURCE,TARGET,FSTYPE
