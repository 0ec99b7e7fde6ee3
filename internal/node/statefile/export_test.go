package statefile

const (
	Interval  = stateInterval
	WarnEvery = stateWarnEvery
)

var (
	Name       = stateName
	ErrForeign = errForeign
)

// Read checks a state file of node n1, and returns its payload.
func Read(data []byte) ([]byte, error) {
	return readState(data, stateHeader{Format: stateFormat, Version: stateVersion, Node: "n1", Cluster: "jatah"})
}
