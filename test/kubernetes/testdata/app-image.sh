# Builds the image test.invalid/NAME:1 from the program app. Arguments: NAME, its STOPSIGNAL, and the archive to write.
cd "$(mktemp -d)" || exit
tar -C /run/site/shared/bin -cf layer.tar app
printf '{"architecture":"%s","os":"linux","config":{"Entrypoint":["/app"],"StopSignal":"%s"},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
	"$(dpkg --print-architecture)" "$2" "$(sha256sum <layer.tar | cut -c-64)" >config.json
printf '[{"Config":"config.json","RepoTags":["test.invalid/%s:1"],"Layers":["layer.tar"]}]' "$1" >manifest.json
tar -cf "$3" manifest.json config.json layer.tar
