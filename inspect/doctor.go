package inspect

// Diagnosis is the result of [Node.Doctor].
type Diagnosis struct {
	Node     string    // the node that ran the diagnosis
	Answered []string  // members that responded, sorted
	Missing  []string  // peers and servers that did not, sorted
	Findings []Finding // problems first, then notes; empty: all is well
}

// Finding is one problem of a cluster, or a note about it.
type Finding struct {
	Check   string   // the name of the check, such as "lease" or "packets"
	Note    bool     // worth knowing; nothing has to be done now
	Nodes   []string // the affected members, sorted
	Problem string   // a sentence
	Advice  string   // what to do, a sentence
}
