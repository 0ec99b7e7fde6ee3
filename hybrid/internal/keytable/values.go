package keytable

// usage is what some records of a table take. Records of all kinds share the arena and the index.
type usage struct {
	records int
	bytes   int // of their entries
	kinds   int // bytes of their kinds
}

// size estimates the memory, including a proportional share of the index and the spare capacity.
func (u usage) size() int64 {
	const inIndex = 8
	return int64(u.bytes + u.bytes/generous + inIndex*u.records + u.kinds)
}

// Size estimates the memory for new records whose keys and data total the given bytes.
func Size(records, bytes int) int64 {
	return usage{records: records, bytes: records*(headerSize+align) + bytes + min(bytes/8, records*maxSlack)}.size()
}

// settleRedis reports the usage of the Redis port's records to the budget.
func (t *Table) settleRedis() { t.countRedis(t.redis) }

func (t *Table) countRedis(u usage) {
	was := t.countedRedis
	if u == was {
		return
	}
	t.budget.AddRedis(t.part, u.size()-was.size())
	t.countedRedis = u
}
