package render

// These are the names as their specifications spell them. JSON, unlike HTTP, compares names by case.
var (
	jsonNames       = [...]string{"Retry-After", "RateLimit", "RateLimit-Policy"}
	jsonXNames      = [...]string{"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset"}
	jsonLegacyNames = [...]string{"RateLimit-Limit", "RateLimit-Remaining", "RateLimit-Reset"}
)

// AppendJSON appends the fields that Put would set as a JSON object, without Content-Length.
func (v *Values) AppendJSON(b []byte, o HeaderOptions) []byte {
	b = appendMembers(append(b, '{'), jsonNames[:], v[RetryAfter:])
	if !o.OmitXRateLimit {
		b = appendMembers(b, jsonXNames[:], v[Limit:])
	}
	if o.Legacy {
		b = appendMembers(b, jsonLegacyNames[:], v[Limit:])
	}
	return append(b, '}')
}

// appendMembers adds the values that are not empty to an open object. They are printable ASCII, for which a String of
// RFC 9651 is also a string of JSON.
func appendMembers(b []byte, names, values []string) []byte {
	for i, name := range names {
		if values[i] == "" {
			continue
		}
		if b[len(b)-1] != '{' {
			b = append(b, ',')
		}
		b = append(append(append(b, '"'), name...), `":`...)
		b = appendSFString(b, values[i])
	}
	return b
}
