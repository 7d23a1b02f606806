# shellcheck disable=SC2154 # ourManifests sets files
for f in $files; do
	[ -e "$f" ] || continue
	printf '\n@@hl file %s\n' "$f"
	cat "$f" || exit 1
done
exit 0
