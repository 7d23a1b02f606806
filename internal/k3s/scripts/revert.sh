# The arguments after the first are pairs: the name of a copy, and the path of its file.
with_images=$1
shift
export LC_ALL=C
set -e
kept=/var/lib/hl/k3s-before images=/var/lib/rancher/k3s/agent/images kept_images=/var/lib/rancher/k3s/agent/hl-images-before
[ ! -d $images.hl-before ] || kept_images=$images.hl-before # from an earlier release
if [ "$with_images" = true ] && [ -d $kept_images ]; then
	mkdir -p $images
	for f in "$images"/*; do
		[ ! -f "$f" ] || rm "$f"
	done
	for f in "$kept_images"/*; do
		[ ! -f "$f" ] || ln "$f" $images/ 2>/dev/null || cp -p "$f" $images/
	done
fi
while [ $# -gt 0 ]; do
	copy=$kept/$1 file=$2
	shift 2
	if [ -e "$copy" ]; then
		cp -p "$copy" "$file.hl-new"
		mv -f "$file.hl-new" "$file"
	elif [ -e "$copy.absent" ]; then
		rm -f "$file"
	fi
done
# The files that came back are ours again.
[ ! -e $kept/files ] || grep -v '^/var/lib/rancher/k3s/server/manifests/' $kept/files >>/var/lib/hl/k3s-files || :
