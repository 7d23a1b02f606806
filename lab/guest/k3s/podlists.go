package k3s

import (
	"net/http"
	"strconv"
)

// podListsFile holds how often this server has listed the pods of all namespaces. It is a file so that the count
// survives a restart, and costs no write to etcd.
const podListsFile = "/var/lib/hl-lab-pod-lists"

func (s *server) countPodList() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.v.Put(podListsFile, []byte(strconv.Itoa(s.podLists()+1)), 0o644)
}

func (s *server) getPodLists(*http.Request) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.podLists(), nil
}

func (s *server) podLists() int {
	text, _ := s.v.ReadFile(podListsFile) // it is missing before the first list
	count, _ := strconv.Atoi(string(text))
	return count
}
