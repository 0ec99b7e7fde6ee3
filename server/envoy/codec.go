package envoy

import (
	commonv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rlsv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// The numbers of the fields on the way from a request to its values.
const descriptorsField, entriesField, valueField = 2, 1, 2

// codec differs from the protobuf codec in two ways. A value may hold any bytes, because it comes from a client's
// header. And it stops decoding a list one element beyond its bound, which is enough to reject the call. Two bytes on
// the wire can become a whole descriptor, so a small message could otherwise take a lot of memory.
type codec struct{ encoding.CodecV2 }

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	req, ok := v.(*rlsv3.RateLimitRequest)
	if !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	return unmarshalExcept(data.Materialize(), req, descriptorsField, func(b []byte) error {
		if len(req.Descriptors) > maxDescriptors {
			return nil
		}
		d := new(commonv3.RateLimitDescriptor)
		req.Descriptors = append(req.Descriptors, d)
		return unmarshalDescriptor(b, d)
	})
}

func unmarshalDescriptor(b []byte, d *commonv3.RateLimitDescriptor) error {
	return unmarshalExcept(b, d, entriesField, func(b []byte) error {
		if len(d.Entries) > maxEntries {
			return nil
		}
		entry := new(commonv3.RateLimitDescriptor_Entry)
		d.Entries = append(d.Entries, entry)
		return unmarshalExcept(b, entry, valueField, func(b []byte) error {
			entry.Value = string(b)
			return nil
		})
	})
}

// unmarshalExcept decodes b into m, except for one length-delimited field, whose contents it passes to found.
func unmarshalExcept(b []byte, m proto.Message, field protowire.Number, found func([]byte) error) (err error) {
	for len(b) > 0 && err == nil {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return protowire.ParseError(size)
		}
		if number == field && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(b)
			content, _ := protowire.ConsumeBytes(b[tagSize:])
			err = found(content)
		} else {
			err = proto.UnmarshalOptions{Merge: true, DiscardUnknown: true}.Unmarshal(b[:size], m)
		}
		b = b[size:]
	}
	return err
}

// decodedSize estimates the memory that a request holds while it is decided.
func decodedSize(req *rlsv3.RateLimitRequest) int {
	const descriptorBytes, entryBytes = 2 << 10, 96 // a descriptor includes its key and its take
	size := len(req.GetDomain())
	for _, d := range req.GetDescriptors() {
		size += descriptorBytes
		for _, entry := range d.GetEntries() {
			size += entryBytes + len(entry.GetKey()) + len(entry.GetValue())
		}
	}
	return size
}
