package store_test

import (
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/controller/store/storetest"
)

// inMemory has the etcd of each folder in the subtests of TestEtcdInMemory.
var inMemory sync.Map

// connectInMemory returns nil outside those subtests.
func connectInMemory(t *testing.T, dir string) *clientv3.Client {
	if !strings.HasPrefix(t.Name(), "TestEtcdInMemory/") {
		return nil
	}

	found, _ := inMemory.LoadOrStore(dir, &storetest.Etcd{})
	etcd, _ := found.(*storetest.Etcd)
	client, _ := etcd.Connect()
	return client
}

// TestEtcdInMemory repeats the tests of the tables that do not concern files.
func TestEtcdInMemory(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"audit":             TestAuditListsNewestFirstAndFiltersByUser,
		"concurrent audit":  TestAuditKeepsConcurrentEntries,
		"interrupted audit": TestAuditMarksOpenEntriesInterruptedAfterARestart,
		"import":            TestImportReplacesTheRecordsAndCanBeRepeated,
		"guests":            TestGuestRecordsSurviveARestart,
		"guest events":      TestLatestGuestEventsAreKeptInOrder,
		"records":           TestRecordsSurviveARestart,
		"lock":              TestOneRunAtATime,
		"active runs":       TestActiveRunOutlastsTheBeginningOfAnother,
		"generations":       TestGenerationIsNeverReused,
		"concurrent writes": TestConcurrentChangesAreAllKept,
		"follow":            TestRunIsFollowedFromItsFirstEventToItsEnd,
		"cancelled follow":  TestFollowReturnsWhenCancelled,
		"old runs":          TestOldRunsAreDropped,
	} {
		t.Run(name, test)
	}
}
