package hybrid

// partition is the owner's side of one slot of the ring.
type partition struct {
	id      int
	owned   bool
	epoch   uint64 // of the engine, when it took the partition over
	takenAt int64  // own clock: Config.Settle counts from then

	// See takeover.go for these.
	former   string // the former owner, while that member may still decide
	waiting  bool   // for the state of the keys
	founding bool   // taken over with the first table of a cluster
	history  history
	blind    bool  // the history began without any records
	lostAt   int64 // own clock: when the state of the keys was found missing; 0: it is complete
	// lineage is a number for all that the ledgers have been through since their cluster was founded.
	// It goes along with hand-offs. 0: the ledgers began otherwise.
	lineage uint64

	pending []pendingHandOff
	// applied is the epoch of the last hand-off taken in from each former owner's incarnation. It outlives the time in
	// which this node owns the partition, because a hand-off is sent again if its confirmation is lost.
	applied map[uint64]uint64

	ledgers map[ledgerKey]*ledger
	roomy   int             // ledgers since the map was made: it keeps room for as many
	bytes   int64           // of the ledgers
	unheard map[string]bool // nodes that have not said yet which permits they hold

	heir    *peer // to whom standby records go
	heirInc uint64
	heirDue []*ledger // changed since they were sent
	missing int       // ledgers that the heir has never confirmed
}

type ledgerKey struct {
	limit *Limit
	key   string
}

// told says that the partition has a history: this node knows something of its keys, or has given up waiting.
func (p *partition) told() bool { return p.history.id != 0 }

// open says that this node owns the partition and waits for nobody.
func (p *partition) open() bool { return p.owned && p.former == "" && !p.waiting }

// decides says that this node may decide for a limit's keys in a partition.
// If the state of the keys was lost, fallback wait decides nothing until they have refilled, or grace is over.
func (e *Engine) decides(p *partition, l *Limit, now int64) bool {
	if !p.open() || !e.leased(now) {
		return false
	}
	if p.lostAt == 0 || l.spec.Fallback != FallbackWait || l.spec.permits() {
		return true
	}
	return now-p.lostAt >= ns(l.spec.memory()) || e.grace() > 0 && now-p.lostAt >= int64(e.grace())
}
