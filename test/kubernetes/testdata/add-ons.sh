# Gives the stand-in its add-ons, and builds the archive of images for them and for the applications.
cp -r /run/site/shared/scripts/add-ons /run/site/shared/
cd "$(mktemp -d)" || exit

mkdir -p root/bin root/shared
cp /run/site/shared/bin/app root/
cp /bin/busybox root/bin/
chroot root /bin/busybox --install -s /bin
# Traefik needs the dynamic loader, but no library.
cp --parents "$(ldd /bin/sh | awk '/ld-linux/ {print $1}')" root/
tar -C root -cf layer.tar .

# describe_image NAME STOPSIGNAL writes the configuration of an image, and prints its entry of the manifest.
describe_image() {
	printf '{"architecture":"%s","os":"linux","config":{"Entrypoint":["/app"],"Env":["PATH=/bin"],"StopSignal":"%s"},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
		"$(dpkg --print-architecture)" "$2" "$(sha256sum <layer.tar | cut -c-64)" >"$1.json"
	printf '{"Config":"%s.json","RepoTags":["test.invalid/%s:1"],"Layers":["layer.tar"]}' "$1" "$1"
}
echo "[$(describe_image app SIGTERM),$(describe_image ledger SIGUSR1)]" >manifest.json
tar -cf /run/site/lab/files/app.tar manifest.json app.json ledger.json layer.tar
