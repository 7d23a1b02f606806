// Package stored tests that the present programs open what each release has stored: the controller's store, a backup, a host
// agent's state folder, and the configurations of VMs. testdata has one fixture and one golden for each line of
// test/releases.txt, so the tests build nothing.
//
// The release's own programs make its fixture in a lab, which takes about a minute after they are built:
//
//	make build
//	go test -tags manual ./test/stored -run Record -release COMMIT
//	go test ./test/stored -update
//
// A fixture never changes afterwards. It has no secret and no private key, and only one event of each form.
package stored
