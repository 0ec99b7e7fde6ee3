package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/ring"
)

// inZones returns a member for each letter, which is its zone and begins its name. A dash names no zone.
func inZones(zones string) (members []lease.Entry) {
	for i, letter := range strings.Split(zones, "") {
		name := fmt.Sprint(letter, i)
		members = append(members, lease.Entry{Peer: lease.Peer{Name: name}, Zone: strings.Trim(letter, "-")})
	}
	return members
}

func place(members []lease.Entry) *placement {
	return new(Members).placementOf(members)
}

func TestTheRingChoosesTheBackupWhereZonesDoNotMatter(t *testing.T) {
	for _, zones := range []string{"-", "-----", "aaaaa", "abcdefg"} {
		p := place(inZones(zones))
		for i := range ring.DefaultPartitions {
			if want, _ := p.ring.Backup(i); p.backup(i) != want {
				t.Fatalf("%s: the backup of partition %d is %q, want %q", zones, i, p.backup(i), want)
			}
		}
	}
}

func TestTheBackupTakesOverWhenTheZoneOfTheOwnerIsLost(t *testing.T) {
	for _, zones := range []string{"aab", "aabbcc", "aaaaabc", "aa--", strings.Repeat("abc", 10)} {
		p := place(inZones(zones))
		after := place(slices.DeleteFunc(inZones(zones), func(e lease.Entry) bool { return e.Zone == "a" }))
		for i := range ring.DefaultPartitions {
			owner, backup := p.owner(i), p.backup(i)
			sameZone := owner[0] == backup[0] && owner[0] != '-'
			if owner == backup || sameZone {
				t.Fatalf("%s: partition %d is at %s and %s", zones, i, owner, backup)
			}
			if owner[0] == 'a' && after.owner(i) != backup {
				t.Fatalf("%s: partition %d goes to %s, but its backup is %s", zones, i, after.owner(i), backup)
			}
		}
	}
}

func TestTheBackupIsInAnotherOfManyZones(t *testing.T) {
	p := place(inZones("aaaaaabbbcdefg"))
	for i := range ring.DefaultPartitions {
		if owner, backup := p.owner(i), p.backup(i); owner[0] == backup[0] {
			t.Fatalf("partition %d is at %s and %s", i, owner, backup)
		}
	}
}

func TestBackupsInZonesAreEvenAndMoveLittle(t *testing.T) {
	for _, perZone := range []int{2, 3, 5} {
		zones := strings.Repeat("abc", perZone)
		before, after := place(inZones(zones)), place(inZones(zones+"a"))
		backups, moved := map[string]int{}, 0
		for i := range ring.DefaultPartitions {
			backups[before.backup(i)]++
			if before.backup(i) != after.backup(i) {
				moved++
			}
		}
		mean := ring.DefaultPartitions / len(zones)
		for name, n := range backups {
			expect.InRange(t, zones+": backups of "+name, n, 0, 2*mean)
		}
		if moved > 3*mean { // the newcomer gets a mean of backups, and a mean of partitions that need another backup
			t.Errorf("%s: a join moves %d backups, and the mean is %d", zones, moved, mean)
		}
	}
}
