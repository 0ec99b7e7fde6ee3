package sitelog

import (
	"cmp"
	"fmt"
	"net"
	"time"
)

// Format is the format of a log.
type Format string

// The formats. Combined has whole seconds, and the start of the request as Apache logs it.
const (
	Combined Format = "combined"
	Caddy    Format = "caddy"
	Traefik  Format = "traefik"
)

var formats = map[Format]func([]byte, request) []byte{Combined: combined, Caddy: caddy, Traefik: traefik}

func combined(b []byte, r request) []byte {
	return fmt.Appendf(b, `%s - %s [%s] "%s %s HTTP/1.1" %d 5120 "https://shop.example/" "%s"`+"\n",
		r.user.address, cmp.Or(r.user.account, "-"), Start.Add(r.start).Format("02/Jan/2006:15:04:05 -0700"),
		r.method, r.path, r.status, r.user.agent)
}

func caddy(b []byte, r request) []byte {
	end := Start.Add(r.start + r.took)
	return fmt.Appendf(b, `{"level":"info","ts":%d.%06d,"logger":"http.log.access.log0","msg":"handled request",`+
		`"request":{"remote_ip":"%[3]s","remote_port":"50412","client_ip":"%[3]s","proto":"HTTP/2.0","method":"%s",`+
		`"host":"shop.example","uri":"%s","headers":{"User-Agent":["%s"],"Accept":["*/*"],`+
		`"Accept-Encoding":["gzip, br"]}},"bytes_read":0,"user_id":"%s","duration":%.6f,"size":5120,"status":%d,`+
		`"resp_headers":{"Server":["Caddy"],"Content-Type":["text/html; charset=utf-8"]}}`+"\n",
		end.Unix(), end.Nanosecond()/1000, r.user.address, r.method, r.path, r.user.agent, r.user.account,
		r.took.Seconds(), r.status)
}

func traefik(b []byte, r request) []byte {
	return fmt.Appendf(b, `{"ClientAddr":"%s","ClientHost":"%s","ClientPort":"50412","ClientUsername":"%s",`+
		`"DownstreamContentSize":5120,"DownstreamStatus":%d,"Duration":%d,"OriginContentSize":5120,`+
		`"OriginDuration":%[5]d,"OriginStatus":%[4]d,"Overhead":0,"RequestAddr":"shop.example",`+
		`"RequestContentSize":0,"RequestHost":"shop.example","RequestMethod":"%[6]s","RequestPath":"%s",`+
		`"RequestPort":"-","RequestProtocol":"HTTP/2.0","RequestScheme":"https","RetryAttempts":0,`+
		`"RouterName":"shop@file","ServiceName":"shop@file","StartLocal":"%[8]s","StartUTC":"%[8]s",`+
		`"entryPointName":"web","level":"info","msg":"","request_User-Agent":"%s","time":"%s"}`+"\n",
		net.JoinHostPort(r.user.address, "50412"), r.user.address, cmp.Or(r.user.account, "-"), r.status,
		r.took.Nanoseconds(), r.method, r.path, Start.Add(r.start).Format(time.RFC3339Nano), r.user.agent,
		Start.Add(r.start+r.took).Format(time.RFC3339))
}
