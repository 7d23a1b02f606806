# Builds the image test.invalid/app:1, as the archive that the Spec names.
cd "$(mktemp -d)" || exit
tar -C /run/site/shared/bin -cf layer.tar app
printf '{"architecture":"%s","os":"linux","config":{"Entrypoint":["/app"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
	"$(dpkg --print-architecture)" "$(sha256sum <layer.tar | cut -c-64)" >config.json
echo '[{"Config":"config.json","RepoTags":["test.invalid/app:1"],"Layers":["layer.tar"]}]' >manifest.json
tar -cf /run/site/lab/files/app.tar manifest.json config.json layer.tar
