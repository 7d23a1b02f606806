# The arguments are mount points. Prints four lines for each entry of restore.sh there whose swap has begun: the entry's folder, its target,
# the name of what it has set aside, and whether a process has that mounted.
for top in "$@"; do
	for entry in "${top%/}"/.hl-restore/*; do
		[ -e "$entry/swapped" ] || continue
		aside=
		for name in replaced undone returning undoing; do # an interrupted undo counts as not done
			if [ -e "$entry/$name" ] || [ -L "$entry/$name" ]; then aside=$name; fi
		done

		mounted=no
		if [ -n "$aside" ] && grep -qsF " /.hl-restore/${entry##*/}/$aside" /proc/[0-9]*/mountinfo; then mounted=yes; fi
		printf '%s\n' "$entry" "$(cat "$entry/target")" "$aside" $mounted
	done
done
