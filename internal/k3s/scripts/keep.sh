# The arguments are pairs: the name of a copy, and the path of its file.
export LC_ALL=C
set -e
kept=/var/lib/hl/k3s-before images=/var/lib/rancher/k3s/agent/images kept_images=/var/lib/rancher/k3s/agent/hl-images-before
rm -rf $kept.new $kept_images $images.hl-before
mkdir -p $kept.new $kept_images
while [ $# -gt 0 ]; do
	copy=$kept.new/$1 file=$2
	shift 2
	if [ -e "$file" ]; then cp -p "$file" "$copy"; else : >"$copy.absent"; fi
done
for f in "$images"/*; do
	[ ! -f "$f" ] || ln "$f" $kept_images/ 2>/dev/null || cp -p "$f" $kept_images/
done
mv -T $kept.new $kept
