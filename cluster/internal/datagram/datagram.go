// Package datagram encodes the packets of a cluster as UDP datagrams, either encrypted or with a checksum.
//
// Our datagrams share a socket with memberlist's but bypass its queues. The first byte tells them apart: memberlist's
// is 244 with a label, and below 20 without one.
//
//	plain:     0xb5, length of the label, label, CRC-32C of the packet, packet
//	encrypted: 0xb6, salt (16), nonce (12), packet under AES-GCM, tag (16)
//
// The key is HKDF-SHA256 of the secret, the salt and the label, so only a cluster with the same name and secret can
// read a packet, and our nonces cannot collide with memberlist's. Each process generates its own salt. A nonce is a
// counter plus 32 random bits, which are the only protection if a running virtual machine is cloned.
//
// Deriving a key takes microseconds on the goroutine that also reads the messages of leases, so an outsider must not be
// able to cause it. A salt is therefore one AES block that encrypts 12 random bytes and 4 zeros, under a key from the
// secret. The receiver rejects an invented salt by decrypting that block.
package datagram

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	plainMagic     = 0xb5
	encryptedMagic = 0xb6

	saltSize            = 16
	saltRandom          = 12 // the rest of a decrypted salt is zero
	nonceSize           = 12
	tagSize             = 16
	encryptedHeaderSize = 1 + saltSize + nonceSize

	// maxCachedKeys bounds the cache of senders' keys. A miss derives the key again.
	maxCachedKeys = 4096
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// HasMagic reports whether b starts like a datagram of this package, rather than one of memberlist's.
func HasMagic(b []byte) bool {
	if len(b) == 0 {
		return false
	}
	return b[0] == plainMagic || b[0] == encryptedMagic
}

// Codec encrypts and decrypts the datagrams of one process. It is safe for concurrent use.
type Codec struct {
	label  string
	plain  bool // there is no secret; never changes
	ring   atomic.Pointer[keyring]
	writer atomic.Pointer[sendKey]
}

// keyring holds the secrets and the keys that were derived from them, which are thus replaced together.
type keyring struct {
	secrets  [][]byte
	saltKeys []cipher.Block // one for each secret

	mu      sync.Mutex // guards readers; never held during a derivation or a decryption
	readers map[[saltSize]byte]cipher.AEAD
}

// sendKey is the key for outgoing datagrams, with its salt and nonce counter.
type sendKey struct {
	salt  [saltSize]byte
	aead  cipher.AEAD
	count atomic.Uint64
}

// New returns a Codec for the cluster named label. Without secrets, it only adds a checksum.
func New(label string, secrets [][]byte) (*Codec, error) {
	s := &Codec{label: label, plain: len(secrets) == 0}
	if err := s.SetSecrets(secrets); err != nil {
		return nil, err
	}
	return s, nil
}

// SetSecrets replaces the secrets. Calls must not overlap. A removed secret is rejected from the next datagram on.
func (s *Codec) SetSecrets(secrets [][]byte) error {
	ring := &keyring{secrets: secrets, readers: make(map[[saltSize]byte]cipher.AEAD)}
	for _, secret := range secrets {
		block, err := s.derive(secret, nil, "jatah salt")
		if err != nil {
			return err
		}
		ring.saltKeys = append(ring.saltKeys, block)
	}
	before := s.ring.Swap(ring)
	sameSendingSecret := before != nil && len(secrets) > 0 && bytes.Equal(before.secrets[0], secrets[0])
	if sameSendingSecret {
		return nil
	}
	return s.rotateSendKey()
}

// Secrets returns the secrets. The caller must not change them.
func (s *Codec) Secrets() [][]byte { return s.ring.Load().secrets }

// rotateSendKey derives a new send key with a fresh salt.
func (s *Codec) rotateSendKey() error {
	if s.plain {
		return nil
	}
	w := &sendKey{}
	_, _ = rand.Read(w.salt[:saltRandom]) // never fails, see crypto/rand
	s.ring.Load().saltKeys[0].Encrypt(w.salt[:], w.salt[:])
	var err error
	if w.aead, err = s.key(s.Secrets()[0], w.salt[:]); err != nil {
		return err
	}
	s.writer.Store(w)
	return nil
}

func (s *Codec) derive(secret, salt []byte, purpose string) (cipher.Block, error) {
	key, err := hkdf.Key(sha256.New, secret, salt, purpose+"\x00"+s.label, len(secret))
	if err != nil {
		return nil, err
	}
	return aes.NewCipher(key)
}

func (s *Codec) key(secret, salt []byte) (cipher.AEAD, error) {
	block, err := s.derive(secret, salt, "jatah datagram")
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// HeaderSize is how many bytes come before the packet in a datagram.
func (s *Codec) HeaderSize() int {
	if !s.plain {
		return encryptedHeaderSize
	}
	return 1 + 1 + len(s.label) + crc32.Size
}

// TrailerSize is how many bytes come after the packet in a datagram.
func (s *Codec) TrailerSize() int {
	if !s.plain {
		return tagSize
	}
	return 0
}

// Encode turns b, which holds HeaderSize spare bytes followed by the packet, into a datagram. It works in place, but
// may reallocate b to append the trailer.
func (s *Codec) Encode(b []byte) []byte {
	head := s.HeaderSize()
	w := s.writer.Load()
	if w == nil {
		b[0], b[1] = plainMagic, byte(len(s.label))
		copy(b[2:], s.label)
		binary.BigEndian.PutUint32(b[head-crc32.Size:], crc32.Checksum(b[head:], castagnoli))
		return b
	}
	b[0] = encryptedMagic
	copy(b[1:], w.salt[:])
	nonce := b[encryptedHeaderSize-nonceSize : encryptedHeaderSize]
	_, _ = rand.Read(nonce[:4])
	binary.BigEndian.PutUint64(nonce[4:], w.count.Add(1))
	return w.aead.Seal(b[:head], nonce, b[head:], nil)
}

// Decode returns the packet in a datagram, and may overwrite b. It returns false if the datagram is corrupt, or has a
// different cluster name or an unknown secret.
func (s *Codec) Decode(b []byte) ([]byte, bool) {
	if s.plain {
		return s.decodePlain(b)
	}
	if len(b) < encryptedHeaderSize+tagSize || b[0] != encryptedMagic {
		return nil, false
	}
	aead := s.readKey(b[1 : 1+saltSize])
	if aead == nil {
		return nil, false
	}
	nonce := b[encryptedHeaderSize-nonceSize : encryptedHeaderSize]
	ciphertext := b[encryptedHeaderSize:]
	packet, err := aead.Open(ciphertext[:0], nonce, ciphertext, nil)
	return packet, err == nil
}

// readKey returns the key of a sender, or nil if none of our secrets has made its salt. The key is cached even if the
// datagram turns out to be forged, or a recorded salt would cause a derivation each time.
func (s *Codec) readKey(salt []byte) cipher.AEAD {
	ring := s.ring.Load()
	ring.mu.Lock()
	aead := ring.readers[[saltSize]byte(salt)]
	ring.mu.Unlock()
	if aead != nil {
		return aead
	}
	plain := make([]byte, saltSize)
	i := slices.IndexFunc(ring.saltKeys, func(key cipher.Block) bool {
		key.Decrypt(plain, salt)
		return binary.BigEndian.Uint32(plain[saltRandom:]) == 0
	})
	if i < 0 {
		return nil
	}
	aead, _ = s.key(ring.secrets[i], salt) // SetSecrets has checked the size of the secret
	ring.mu.Lock()
	defer ring.mu.Unlock()
	if len(ring.readers) >= maxCachedKeys {
		clear(ring.readers)
	}
	ring.readers[[saltSize]byte(salt)] = aead
	return aead
}

func (s *Codec) decodePlain(b []byte) ([]byte, bool) {
	head := s.HeaderSize()
	if len(b) < head || b[0] != plainMagic {
		return nil, false
	}
	sameLabel := int(b[1]) == len(s.label) && string(b[2:2+len(s.label)]) == s.label
	if !sameLabel {
		return nil, false
	}
	return b[head:], binary.BigEndian.Uint32(b[head-crc32.Size:]) == crc32.Checksum(b[head:], castagnoli)
}
