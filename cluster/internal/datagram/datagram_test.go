package datagram

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"testing"
)

func secret(c byte, size int) []byte { return bytes.Repeat([]byte{c}, size) }

func newCodec(t testing.TB, label string, secrets ...[]byte) *Codec {
	t.Helper()
	s, err := New(label, secrets)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// encoded returns a datagram that contains packet.
func (s *Codec) encoded(packet []byte) []byte {
	return s.Encode(append(make([]byte, s.HeaderSize()), packet...))
}

func TestDecodeRequiresMatchingLabelAndSecret(t *testing.T) {
	a16, a24, a32, b := secret('a', 16), secret('a', 24), secret('a', 32), secret('b', 16)
	for _, c := range []struct {
		name           string
		writes, reads  [][]byte
		wLabel, rLabel string
		want           bool
	}{
		{"plain", nil, nil, "x", "x", true},
		{"AES-128", [][]byte{a16}, [][]byte{a16}, "x", "x", true},
		{"AES-192", [][]byte{a24}, [][]byte{a24}, "x", "x", true},
		{"AES-256", [][]byte{a32}, [][]byte{a32}, "x", "x", true},
		{"a reader that has the new key as well", [][]byte{a16}, [][]byte{b, a16}, "x", "x", true},
		{"a writer that has changed keys already", [][]byte{b, a16}, [][]byte{a16, b}, "x", "x", true},
		{"another secret", [][]byte{b}, [][]byte{a16}, "x", "x", false},
		{"a longer one of the same bytes", [][]byte{a32}, [][]byte{a16}, "x", "x", false},
		{"encrypted in a cluster of another name", [][]byte{a16}, [][]byte{a16}, "x", "y", false},
		{"plain in a cluster of another name", nil, nil, "x", "y", false},
		{"plain in a cluster whose name is longer", nil, nil, "x", "xy", false},
		{"plain where there is a secret", nil, [][]byte{a16}, "x", "x", false},
		{"encrypted where there is none", [][]byte{a16}, nil, "x", "x", false},
	} {
		w, r := newCodec(t, c.wLabel, c.writes...), newCodec(t, c.rLabel, c.reads...)
		for range 3 { // the first derives the key, the others use the cache
			for _, size := range []int{0, 1, 100, 1400} {
				packet := bytes.Repeat([]byte("p"), size)
				d := w.encoded(packet)
				if len(d) != w.HeaderSize()+size+w.TrailerSize() || !HasMagic(d) {
					t.Errorf("%s: %d bytes became %d", c.name, size, len(d))
				}
				if size > 4 && bytes.Contains(d, packet) != (len(c.writes) == 0) {
					t.Errorf("%s: it is readable, or not", c.name)
				}
				got, ok := r.Decode(d)
				if intact := ok && bytes.Equal(got, packet); ok != c.want || intact != c.want {
					t.Errorf("%s: %d bytes: %v, want %v", c.name, size, ok, c.want)
				}
			}
		}
		if keptForStranger := !c.want && r.cachedKeys() > 0; r.cachedKeys() > 1 || keptForStranger {
			t.Errorf("%s: %d keys are cached, want at most that of an accepted sender", c.name, r.cachedKeys())
		}
	}
}

// Any change makes a datagram invalid, whether or not the reader knows its sender.
func TestCorruptDatagramsAreRejected(t *testing.T) {
	for _, secrets := range [][][]byte{nil, {secret('a', 16)}, {secret('b', 16), secret('a', 16)}} {
		w := newCodec(t, "jatah", secrets[max(0, len(secrets)-1):]...)
		knows := newCodec(t, "jatah", secrets...)
		good := w.encoded([]byte("some packet"))
		if _, ok := knows.Decode(bytes.Clone(good)); !ok {
			t.Fatal("the intact datagram is rejected")
		}
		rejected := func(what string, d []byte) {
			t.Helper()
			for _, r := range []*Codec{knows, newCodec(t, "jatah", secrets...)} {
				if _, ok := r.Decode(bytes.Clone(d)); ok {
					t.Errorf("%d secrets: %s passes", len(secrets), what)
				}
			}
		}
		for i := range good {
			rejected(fmt.Sprint("truncated to ", i), good[:i])
			d := bytes.Clone(good)
			d[i] ^= 1 << (i % 8)
			rejected(fmt.Sprint("with byte ", i, " changed"), d)
		}
		rejected("with a byte more", append(bytes.Clone(good), 0))
		if _, ok := knows.Decode(bytes.Clone(good)); !ok {
			t.Error("the intact datagram is rejected after the damaged ones")
		}
	}
}

// memberlist's ciphertext is not accepted as our datagram, even with the same secret.
func TestMemberlistCiphertextIsRejected(t *testing.T) {
	key := secret('a', 16)
	r := newCodec(t, "jatah", key)
	block, err := aes.NewCipher(key)
	if err != nil {
		t.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	d := append([]byte{encryptedMagic}, make([]byte, saltSize+nonceSize)...)
	for _, label := range []string{"", "jatah"} {
		if _, ok := r.Decode(gcm.Seal(bytes.Clone(d), d[1+saltSize:], []byte("packet"), []byte(label))); ok {
			t.Errorf("under the secret itself, with label %q", label)
		}
	}
}

func TestNoNonceIsUsedTwice(t *testing.T) {
	s := newCodec(t, "jatah", secret('a', 16))
	seen := make(map[string]bool)
	for i := range 3000 {
		if i%1000 == 999 {
			if err := s.rotateSendKey(); err != nil {
				t.Fatal(err)
			}
		}
		head := string(s.encoded(nil)[1+saltSize+4 : encryptedHeaderSize]) // the counter
		salt := string(s.writer.Load().salt[:])
		if seen[salt+head] {
			t.Fatalf("datagram %d: %x again", i, head)
		}
		seen[salt+head] = true
	}
}

func (s *Codec) cachedKeys() int { return len(s.ring.Load().readers) }

// A derivation allocates many times, so the allocations show whether one has happened.
func TestOutsidersCauseNoKeyDerivations(t *testing.T) {
	r := newCodec(t, "jatah", secret('a', 32), secret('b', 32))
	for name, at := range map[string]int{"an invented salt": 1, "a recorded salt": encryptedHeaderSize} {
		forged := newCodec(t, "jatah", secret('b', 32)).encoded([]byte("packet"))
		allocations := testing.AllocsPerRun(100, func() {
			forged[at]++
			if _, ok := r.Decode(forged); ok {
				t.Errorf("%s passes", name)
			}
		})
		if allocations > 1 {
			t.Errorf("%s costs %v allocations, want at most 1", name, allocations)
		}
	}
}

func BenchmarkInventedSalt(b *testing.B) {
	r := newCodec(b, "jatah", secret('a', 32), secret('b', 32))
	forged := newCodec(b, "jatah", secret('c', 32)).encoded(make([]byte, 1300))
	for b.Loop() {
		r.Decode(forged)
	}
}

func TestKeyCacheIsBounded(t *testing.T) {
	key := secret('a', 16)
	r, w := newCodec(t, "jatah", key), newCodec(t, "jatah", key)
	for i := range maxCachedKeys + 10 {
		if err := w.rotateSendKey(); err != nil {
			t.Fatal(err)
		}
		if _, ok := r.Decode(w.encoded(nil)); !ok || r.cachedKeys() > maxCachedKeys {
			t.Fatalf("sender %d: %v, %d keys are kept", i, ok, r.cachedKeys())
		}
	}
}

func TestCodecDoesNotAllocate(t *testing.T) {
	for _, secrets := range [][][]byte{nil, {secret('a', 16)}} {
		s := newCodec(t, "jatah", secrets...)
		b := make([]byte, s.HeaderSize()+100, s.HeaderSize()+100+s.TrailerSize())
		s.Decode(s.Encode(bytes.Clone(b))) // the key of the sender
		if n := testing.AllocsPerRun(100, func() {
			if _, ok := s.Decode(s.Encode(b)); !ok {
				t.Fatal("rejected")
			}
		}); n != 0 {
			t.Errorf("%d secrets: %v allocations", len(secrets), n)
		}
	}
}

func FuzzDatagram(f *testing.F) {
	plain, encoded := newCodec(f, "jatah"), newCodec(f, "jatah", secret('a', 16))
	f.Add(plain.encoded([]byte("packet")))
	f.Add(encoded.encoded([]byte("packet")))
	f.Add([]byte{plainMagic, 255})
	// A reader with an unknown secret accepts no input.
	other := newCodec(f, "jatah", secret('z', 32), secret('y', 16))
	f.Fuzz(func(t *testing.T, in []byte) {
		if _, ok := other.Decode(bytes.Clone(in)); ok {
			t.Errorf("%x passes", in)
		}
		if packet, ok := plain.Decode(bytes.Clone(in)); ok && !bytes.Equal(plain.encoded(packet), in) {
			t.Errorf("%x is read otherwise than it is written", in)
		}
	})
}

func BenchmarkCodec(b *testing.B) {
	for _, secrets := range [][][]byte{nil, {secret('a', 16)}, {secret('a', 32)}} {
		b.Run(fmt.Sprintf("secrets=%d", len(bytes.Join(secrets, nil))), func(b *testing.B) {
			s := newCodec(b, "jatah", secrets...)
			d := make([]byte, s.HeaderSize()+200, s.HeaderSize()+200+s.TrailerSize())
			b.ReportAllocs()
			for b.Loop() {
				if _, ok := s.Decode(s.Encode(d)); !ok {
					b.Fatal("rejected")
				}
			}
		})
	}
}

// A removed secret is rejected even by a reader that has cached its key. The other secrets still work.
func TestRemovedSecretsAreRejectedImmediately(t *testing.T) {
	a, b := secret('a', 16), secret('b', 32)
	r, old, next := newCodec(t, "x", a, b), newCodec(t, "x", a), newCodec(t, "x", b)
	for _, w := range []*Codec{old, next} {
		if _, ok := r.Decode(w.encoded([]byte("p"))); !ok {
			t.Fatal("rejected before")
		}
	}
	salt := r.writer.Load().salt
	if err := r.SetSecrets([][]byte{a}); err != nil {
		t.Fatal(err)
	}
	if r.writer.Load().salt != salt {
		t.Error("a secret that stays in use has another salt")
	}
	if err := r.SetSecrets([][]byte{b}); err != nil {
		t.Fatal(err)
	}
	if _, ok := r.Decode(old.encoded([]byte("p"))); ok {
		t.Error("the old one passes")
	}
	if _, ok := r.Decode(next.encoded([]byte("p"))); !ok {
		t.Error("the new one is rejected")
	}
	if _, ok := next.Decode(r.encoded([]byte("p"))); !ok || r.writer.Load().salt == salt {
		t.Error("the new one is not in use")
	}
}
