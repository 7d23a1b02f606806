package records

// UnmanagedNode is a node of the cluster that is no guest, as the cluster last described it. A guest's own record has its
// addresses and its etcd member.
type UnmanagedNode struct {
	// Name is that of its Node, or of its etcd member if it has no Node.
	Name    string `json:"name"`
	Address string `json:"address,omitempty"`
	// EtcdMember is the name of its etcd member. It is empty for a worker.
	EtcdMember string `json:"etcdMember,omitempty"`
	// VMUUID identifies the VM that was running with that address. It is empty if no host has shown one.
	VMUUID string `json:"vmUuid,omitempty"`
}
