package files

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// maxBackupLogs is the number of backup tasks whose logs are read.
const maxBackupLogs = 50

// FillBackupResults sets each VM's FailedBackups and BackupsEnded from the logs of Proxmox's tasks. The logs are on the host, so no storage is woken.
func (h *Host) FillBackupResults(vms []*homelabv1.VirtualMachine) {
	type target struct {
		vmid    int32
		storage string
	}
	settled := map[target]bool{}
	logs := 0

	old, now := h.readEndedTasks()
	for _, tasks := range [][]parse.EndedTask{now, old} {
		for _, task := range slices.Backward(tasks) {
			if task.Type != parse.BackupTask || logs == maxBackupLogs {
				continue
			}

			logs++
			folder := fmt.Sprintf("%X", task.Start.Unix()%16)
			log, _ := h.backupLogs.read(h.Path("var/log/pve/tasks", folder, task.Text)) // without a log, the task's status counts
			for _, vm := range vms {
				failure, concerned := log.ResultFor(vm.GetVmid(), task)
				to := target{vm.GetVmid(), log.Storage}
				if !concerned || settled[to] {
					continue
				}

				settled[to] = true
				settled[target{vmid: to.vmid}] = true // any later attempt supersedes one whose storage is unknown
				if log.Storage != "" {
					if vm.BackupsEnded == nil {
						vm.BackupsEnded = map[string]*timestamppb.Timestamp{}
					}
					vm.BackupsEnded[log.Storage] = timestamppb.New(task.End)
				}
				if failure != "" {
					vm.FailedBackups = append(vm.FailedBackups, &homelabv1.FailedBackup{At: timestamppb.New(task.End), Error: failure, Storage: log.Storage})
				}
			}
		}
	}
}
