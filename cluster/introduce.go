package cluster

import (
	"crypto/aes"
	"crypto/cipher"

	"github.com/hashicorp/memberlist"
	"github.com/vmihailenco/msgpack/v5"
)

// A joining process must become known to all others at once, and gossip takes seconds in a large cluster. A push/pull
// with each of K peers would transfer K² entries, so a stateless peer gets only the "alive" message that gossip would
// bring later. memberlist cannot send that message to a chosen node, so this file encodes it. Its wire format is stable
// across releases, and TestStatelessJoin fails if that changes.

const (
	aliveType         = 4
	encryptionVersion = 1 // AES-GCM without padding
)

// aliveMessage has the field names of memberlist's message.
type aliveMessage struct {
	Incarnation uint32
	Node        string
	Addr        []byte
	Port        uint16
	Meta        []byte
	Vsn         []byte
}

// introduction returns a memberlist packet that announces this process. It carries the first of memberlist's
// incarnations, so it never overrides what the receiver knows.
func (c *Cluster) introduction() ([]byte, error) {
	c.announceMu.lock() // setMeta changes the node
	n := c.ml.LocalNode()
	b, err := msgpack.Marshal(aliveMessage{Incarnation: 1, Node: n.Name, Addr: n.Addr, Port: n.Port, Meta: n.Meta,
		Vsn: []byte{n.PMin, n.PMax, n.PCur, n.DMin, n.DMax, n.DCur}})
	c.announceMu.unlock()
	if err != nil {
		return nil, err
	}
	b = append([]byte{aliveType}, b...)
	if c.keyring != nil {
		block, err := aes.NewCipher(c.keyring.GetPrimaryKey())
		if err != nil {
			return nil, err
		}
		gcm, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return nil, err
		}
		b = gcm.Seal([]byte{encryptionVersion}, nil, b, []byte(c.cfg.ClusterName))
	}
	return memberlist.AddLabelHeaderToPacket(b, c.cfg.ClusterName)
}
