# Restores the path $path in the folder $volume, or the whole folder. $top is the mount point of its file system.
# A refusal exits with 3. It prints its kind in the first line, and then details.
#
# Each restore has an entry in $top/.hl-restore. A file changes its place only by a rename, between these names:
#
#   copy       the copy from the backup; only this is ever deleted
#   restoring  that copy, on its way into place
#   replaced   what the restore has set aside
#   returning  that, on its way back into place
#   undone     what the undo has set aside
#   *.newer    what a program has created in that place during an interrupted exchange
#
# The file was-empty says that the restore has found no files to set aside.
#
# A restore that only adds missing files has other names, and leaves the work on single paths to the Python script $additions:
#
#   saved.list the files of a backup that had no list
#   wanted     the paths to copy from the next backup, into the folder copy/$part_number
#   adding     the copy, while its files move into place; what cannot move is deleted
#   added      the list of the paths that have moved
#   undoing    what the undo has set aside so far
#
# $label is the target as printable text.
verb=$1 top=${2%/} entry=$3 volume=${4%/} path=$5 disk_file=$6 source=$7 program=$8 label=$9
shift 9
additions=$1 part_number=$2 record_format=$3
shift 3 # the rest are for the program of a scan
export LC_ALL=C
set -e
store=$top/.hl-restore
work=$store/$entry
target=$volume${path:+/$path}
backup=/run/hl-restore

refuse() {
	printf '%s\n' "$@"
	exit 3
}

exists() { [ -e "$1" ] || [ -L "$1" ]; }

# Without -I, Python would import modules from the volume.
run_python() { python3 -I -B -c "$@"; }

# read_place sets place to the path that the entry $1 changes. A name may end with a line break.
read_place() {
	place=$(cat "$1/place" && echo .)
	place=${place%.}
}

has_files() {
	if [ -d "$1" ] && [ ! -L "$1" ]; then
		[ -n "$(find "$1" -mindepth 1 -maxdepth 1 ! -name .hl-restore ! -name lost+found)" ]
	else
		exists "$1"
	fi
}

# descend changes to the last existing folder on the way from $1 to the path $2 below it, and sets name to the next part of that
# path. It follows no link, even if a program replaces a folder meanwhile.
descend() {
	cd -P "$1/"
	rest=$2
	name=${rest%%/*}
	while [ "$name" != "$rest" ] && exists "./$name"; do
		next=${PWD%/}/$name
		if [ ! -d "./$name" ] || [ -L "./$name" ]; then refuse link "$name"; fi
		cd -P "./$name"
		[ "$PWD" = "$next" ] || refuse link "$name"
		! mountpoint -q "$PWD" || refuse other-disk # mv would copy and delete
		rest=${rest#*/}
		name=${rest%%/*}
	done
}

descend_to() {
	relative=${1#"$top"}
	descend "$top" "${relative#/}"
}

# is_database reports whether a folder has the files of PostgreSQL, MySQL, MongoDB, Git, LevelDB or RocksDB.
is_database() {
	for marker in PG_VERSION ibdata1 WiredTiger; do
		[ ! -e "$1/$marker" ] || return 0
	done
	if [ -e "$1/HEAD" ] && [ -e "$1/objects" ] && [ -e "$1/refs" ]; then return 0; fi
	[ -e "$1/CURRENT" ] && [ -n "$(find "$1" -maxdepth 1 -name 'MANIFEST-*')" ]
}

# check_database refuses a file of a database in the volume $1, if that file is useless without others.
check_database() {
	file=$1/$path
	case $path in
	'' | *.conf) return ;;
	*-wal | *-shm | *-journal) [ ! -f "${file%-*}" ] || file=${file%-*} ;;
	esac

	database=
	parent=./$path
	parent=${parent%/*}
	if [ ! -d "$file" ] && { [ -e "$file-wal" ] || [ -s "$file-journal" ]; }; then
		database=$parent
	fi
	while :; do
		! is_database "$1/$parent" || database=$parent
		[ "$parent" != . ] || break
		parent=${parent%/*}
	done
	[ -z "$database" ] || refuse database "${database#.}"
}

# escape prints a path as mountinfo has it.
escape() {
	escaped=$(printf '%s\n' "$1" | sed 's/\\/\\134/g; s/ /\\040/g; s/	/\\011/g; s/$/\\012/' | tr -d '\n')
	printf '%s' "${escaped%????}"
}

# users prints the processes that have the target or a file in it open, or mounted.
users() {
	exists "$target" || return 0
	find "$target" -xdev -printf '%D:%i \n' >$backup.files || true # a busy program deletes files meanwhile
	find /proc/[0-9]*/fd /proc/[0-9]*/cwd -maxdepth 1 -type l -exec stat -L -c '%d:%i %n' {} + 2>/dev/null | grep -wFf $backup.files | cut -d / -f 3
	rm $backup.files

	root=$(escape "${target#"$top"}")
	disk=$(mountpoint -d "$top/")
	if [ -n "$root" ]; then
		grep -lsF -e " $disk $root " -e " $disk $root/" /proc/[0-9]*/mountinfo | cut -d / -f 3
	else # the top of a disk stays in place
		grep -ls -e " $disk /[^ ]" /proc/[0-9]*/mountinfo | cut -d / -f 3
	fi
}

# check_unused allows for a server that has a file open during one request.
check_unused() {
	for attempt in 1 2 3 4; do
		pids=$(users | sort -u)
		[ -n "$pids" ] || return 0
		[ $attempt = 4 ] || sleep 0.3
	done
	refuse open "$(for pid in $pids; do cat "/proc/$pid/comm" 2>/dev/null || true; done | sort -u)"
}

check_mounted() { [ -z "$top" ] || mountpoint -q "$top" || refuse unmounted; }

# check_place refuses a target that no rename can reach, or that is part of a database.
check_place() {
	check_mounted
	[ -z "$path" ] || [ -d "$volume/" ] || refuse no-volume
	descend_to "$target"
	[ "$(stat -c %d .)" = "$(stat -c %d "$top/")" ] || refuse other-disk
	[ -z "$name" ] || [ -L "./$name" ] || ! mountpoint -q "./$name" || refuse other-disk
	cd /
	check_database "$volume"

	# A mount would be set aside with its folder, and be emptied when that is deleted.
	! cut -d ' ' -f 4,5 /proc/self/mountinfo | grep -qF " $(escape "$target")/" || refuse has-mount
}

# check refuses a target that cannot be replaced now. Only a whole claim may be in use, because its pods are replaced.
check() {
	check_place
	if [ -n "$path" ] || [ "$volume" = "$top" ]; then check_unused; fi
}

# mount_part mounts the file system that has $2 bytes, or all if that is 0, at the offset $1 of the saved disk. The mount is writable,
# because the journal of a backup without a freeze has files that were synced. It ends with this script's mount namespace.
mount_part() {
	options=loop,offset=$1,sizelimit=$2,nosuid,nodev,noexec,noatime
	case $(blkid -p -O "$1" -o value -s TYPE "$disk_file" || true) in
	ext[234])
		options=$options,errors=remount-ro,noinit_itable # a saved errors=panic would stop the guest
		mount -t ext4 -o "$options,no_prefetch_block_bitmaps" "$disk_file" $backup 2>/dev/null || # since Linux 5.13
			mount -t ext4 -o "$options" "$disk_file" $backup
		;;
	xfs) mount -t xfs -o "$options,nouuid" "$disk_file" $backup ;;
	btrfs | zfs_member | LVM2_member | crypto_LUKS) # the volume may be there, beside a /boot with ext4
		unreadable=1
		return 0
		;;
	*) return 0 ;;
	esac
	mounted=1
}

# mount_backup mounts the file system of the saved disk that has the volume. Of a system disk, that is not the one for /boot.
mount_backup() {
	mkdir -p $backup
	sign=$source
	[ -n "$volume" ] || sign=etc
	tried=
	unreadable=
	for part in 0,0 $(partx -rg -o START,SECTORS "$disk_file" 2>/dev/null | tr ' ' ,); do
		mounted=
		mount_part $((${part%,*} * 512)) $((${part#*,} * 512))
		[ -n "$mounted" ] || continue

		tried=1
		[ ! -d "$backup/$sign" ] || return 0
		umount $backup
	done
	[ -n "$tried" ] || refuse file-system
	[ -z "$unreadable" ] || refuse file-system
	refuse missing "" ""
}

# describe writes the names, types, modes, owners, sizes, times and link targets of $2 in the folder $1 to the file $3.
# It has no pipe, which would hide a failure.
describe() (
	cd "$1"
	find "$2" -type d -printf '%p %m %U %G %Ts\n' >"$3"
	find "$2" ! -type d -printf '%p %y %m %U %G %s %Ts %l\n' >>"$3"
	sort -o "$3" "$3"
)

# check_room refuses with $1 if the copy would leave less than 2 % of the disk. The copy needs $2, in the unit of df's option $3.
check_room() {
	used=$2
	# shellcheck disable=SC2046 # the columns of df
	set -- "$1" $(df -P "$3" "$top/" | tail -n 1)
	[ "$3" = 0 ] || [ $((used + $3 / 50)) -le "$5" ] || refuse "$1" "$used" "$5" # Btrfs reports no inodes
}

# enter_backup mounts the backup, and changes to its folder of the volume, $from. It refuses a backup that cannot give the target.
enter_backup() {
	check_mounted
	mount_backup
	descend $backup "${source:+$source/}$path"
	if [ "$name" != "$rest" ] || ! exists "./$name"; then
		# shellcheck disable=SC2012 # a person reads it
		refuse missing "${PWD#"$backup${source:+/$source}"}" "$(ls -Ap | head -n 20)"
	fi
	from=$backup/$source
	check_database "$from"
	cd "$from"
}

leave_backup() {
	cd /
	umount $backup
}

make_entry() {
	mkdir -p "$work/copy"
	chmod 00700 "$store" "$work" "$work/copy" # folders would inherit a set-group-ID bit
}

copy() {
	enter_backup
	has_files . || refuse empty
	check_room room "$(du -s -k "./$path" | head -n 1 | cut -f 1)" -k
	check_room inodes "$(du -s --inodes "./$path" | head -n 1 | cut -f 1)" -i

	make_entry
	# -a alone would drop extended attributes without a word.
	if [ -n "$path" ]; then
		cp -a --attributes-only --preserve=xattr --parents "./$path" "$work/copy"
	else
		cp -a --attributes-only --preserve=xattr -T . "$work/copy"
	fi
	run_python "$program" "./$path" "$work/copy"
	sync -f "$work"

	describe "$from" "./$path" "$work/original.list"
	describe "$work/copy" "./$path" "$work/copy.list"
	original=$(sha256sum <"$work/original.list")
	[ "$original" = "$(sha256sum <"$work/copy.list")" ] || refuse differs
	rm "$work/original.list" "$work/copy.list"
	[ "$target" != "$top" ] || rm -rf "$work/copy/.hl-restore" "$work/copy/lost+found"
	printf '%s' "$label" >"$work/target"
	leave_backup
}

# list writes the list of files that the backup lacks. Of a system disk, it has only the target.
list() {
	enter_backup
	make_entry
	listed=.
	[ -n "$volume" ] || listed=./$path
	find "$listed" -printf "$record_format" >"$work/saved.list"
	leave_backup
}

want() {
	check_mounted
	make_entry
	cat >"$work/wanted"
}

# gather copies the wanted paths that the backup has.
gather() {
	enter_backup
	descend "$from" "${path:+$path/}"
	needs=$(run_python "$additions" measure "$work/wanted")
	check_room room "${needs% *}" -k
	check_room inodes "${needs#* }" -i

	copies=$work/copy/$part_number
	mkdir "$copies"
	run_python "$additions" prepare "$work/wanted" "$copies"
	run_python "$program" . "$copies"
	sync -f "$work"

	different=$(run_python "$additions" verify "$copies")
	[ -z "$different" ] || refuse differs
	printf '%s' "$label" >"$work/target"
	leave_backup
}

# scan prints the number of files in the volume's backup and their KiB, and then what the Python script $program says about their
# databases. It does not use the live disk. The count has no pipe, which would hide a failure.
scan() {
	mount_backup
	descend $backup "${source:+$source/}"
	[ -z "$rest" ] || refuse missing

	cd $backup
	find "./$source" ! -type d ! -path './.hl-restore/*' ! -path './lost+found/*' -printf . >$backup.count
	files=$(wc -c <$backup.count)
	rm $backup.count
	used=$(du -sk --exclude=./.hl-restore --exclude=./lost+found "./$source")
	echo "$files ${used%%[!0-9]*}"

	cd "./$source"
	[ -n "$source" ] || set -- .hl-restore lost+found "$@"
	nice -n 19 python3 -I -B -c "$program" 1800 "$@"
	leave_backup
}

move_entries() {
	find "$1" -mindepth 1 -maxdepth 1 ! -name .hl-restore ! -name lost+found -exec mv --backup=numbered -t "$2" {} +
}

copy_permissions() {
	chown "$(stat -c %u:%g "$1")" "$2"
	chmod "00$(stat -c %a "$1")" "$2"
}

# exchange sets the files in an entry's place aside as $2, and puts $1 there. It continues where an earlier attempt has ended.
exchange() {
	read_place "${1%/*}"
	if [ "$place" = "$top" ]; then # a mount point cannot be renamed
		if ! exists "$2"; then
			mkdir -p "$2.part"
			copy_permissions "$top" "$2.part"
			move_entries "$top" "$2.part"
			mv -T "$2.part" "$2"
		fi
		move_entries "$1" "$top"
		copy_permissions "$1" "$top"
		rmdir "$1"
		return
	fi

	descend_to "$place"
	while [ "$name" != "$rest" ]; do # a folder on the way was removed meanwhile
		mkdir "./$name"
		descend_to "$place"
	done

	if exists "$2" || ! exists "./$name"; then
		:
	elif [ -f "./$name" ] && [ ! -L "./$name" ] && [ -f "$1" ]; then
		ln -T "./$name" "$2" # so that the file is never missing
	else
		mv -T "./$name" "$2"
	fi

	# shellcheck disable=SC3013 # every sh of Linux has -ef
	if [ "./$name" -ef "$2" ]; then
		mv -T "$1" "./$name"
	else
		! exists "./$name" || mv --backup=numbered -T "./$name" "$2.newer"
		mv --backup=numbered -T "$1" "./$name"
	fi
}

# change_paths runs the verb $1 of $additions for the entry $2.
change_paths() {
	read_place "$2"
	cd -P "$top/"
	run_python "$additions" "$1" "$2" "${place#"$top"}"
}

# finish_entry completes the exchange or the addition of the entry $1, if that has begun.
finish_entry() {
	if exists "$1/adding"; then
		: >"$1/swapped"
		change_paths add "$1"
		[ -s "$1/added" ] || rm "$1/swapped" # there is nothing to undo
		rm -rf "$1/adding"
	fi
	if exists "$1/restoring"; then
		: >"$1/swapped"
		exchange "$1/restoring" "$1/replaced"
	fi
	if exists "$1/returning"; then
		# Without this mark, a repeated undo would set aside what has returned.
		read_place "$1"
		exists "$1/undone" || exists "$place" || mkdir "$1/undone"
		exchange "$1/returning" "$1/undone"
	fi
	cd /
}

overlaps_target() {
	case $1/ in "$target"/*) return 0 ;; esac
	case $target/ in "$1"/*) return 0 ;; esac
	return 1
}

# finish completes the exchanges that were interrupted. A failure ends the script only if that exchange could still change the target.
finish() {
	for one in "$store"/*; do
		exists "$one/restoring" || exists "$one/returning" || exists "$one/adding" || continue
		if read_place "$one" && overlaps_target "$place"; then
			finish_entry "$one"
			continue
		fi

		set +e # in a condition, the subshell would ignore its own failures too
		(
			set -e
			finish_entry "$one"
		) >/dev/null 2>&1
		set -e
	done
}

check_copied() { if [ ! -e "$work/target" ] || [ ! -e "$work/copy" ]; then refuse no-copy; fi; }

# add prints the number of paths that it has added.
add() {
	if [ ! -e "$work/added" ]; then # by an earlier attempt
		check_copied
		check_place
		printf '%s' "$target" >"$work/place"
		sync -f "$work"
		mv -T "$work/copy" "$work/adding"
		finish_entry "$work"
	fi
	tr -cd '\000' <"$work/added" | wc -c
}

undo_add() {
	! exists "$work/undone" || return 0
	check_place
	mkdir -p "$work/undoing"
	change_paths set-aside "$work"
	mv -T "$work/undoing" "$work/undone"
	sync -f "$work"
}

swap() {
	[ ! -e "$work/swapped" ] || return 0 # by an earlier attempt
	check_copied
	check
	[ -n "$path" ] || mkdir -p "${volume%/*}/"

	# If folders on the way to the target are missing, they come from the backup too.
	descend_to "$target"
	place=${target%"${rest#"$name"}"}
	printf '%s' "$place" >"$work/place"
	rm -f "$work/was-empty"
	has_files "$place" || : >"$work/was-empty"
	sync -f "$work"
	mv -T "$work/copy${place#"$volume"}" "$work/restoring"
	finish_entry "$work"
	rm -rf "$work/copy"
	sync -f "$work"
}

# check_undo refuses an undo that would put nothing in the place of the present files, because a person has deleted what was set aside.
check_undo() {
	check
	for proof in was-empty restoring returning undone; do
		! exists "$work/$proof" || return 0
	done
	has_files "$work/replaced" || refuse set-aside-gone
}

undo() {
	! exists "$work/undone" || return 0
	check_undo
	if exists "$work/replaced"; then
		mv -T "$work/replaced" "$work/returning"
		finish_entry "$work"
	elif exists "$target"; then # the restore had replaced nothing; the folders that it has added may have other files by now
		descend_to "$target"
		mv -T "./$name" "$work/undone"
	else
		mkdir "$work/undone"
	fi
	sync -f "$work"
}

# discard deletes the copy, and the entry too unless its swap has begun.
discard() {
	rm -rf "$work/copy" "$work/original.list" "$work/copy.list" "$work/saved.list" "$work/wanted"
	[ -e "$work/swapped" ] || rm -rf "$work"
	rmdir "$store" 2>/dev/null || true
}

[ "$verb" = scan ] || [ ! -L "$store" ] || refuse link .hl-restore
case $verb in
check | check_place | check_undo | copy | list | want | gather) $verb ;;
scan) scan "$@" ;;
swap | undo | add | undo_add | discard)
	finish
	$verb
	;;
esac
