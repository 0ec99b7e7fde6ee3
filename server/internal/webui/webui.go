// Package webui serves the files of the dashboard and the playground, and holds those that they share: the style sheet,
// the theme switch, the icon and the chart library. The report of "jatah advise" uses that library too.
package webui

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"net/http"
	"path"
	"time"

	"github.com/jatah-io/jatah/internal/lib/web"
)

//go:embed assets
var shared embed.FS

// policy is the Content-Security-Policy. It lets a page load only from its own server.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// File is one file of a page.
type File struct {
	Body []byte
	Type string // the Content-Type
	Tag  string // the ETag
}

// Files returns the files in a page's directory "assets", the shared files and uPlot, by name.
func Files(page embed.FS) map[string]File {
	kinds := map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8",
		".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml", ".txt": "text/plain; charset=utf-8"}
	bodies := map[string][]byte{"uplot.js": []byte(ChartScript), "uplot.css": []byte(ChartStyle),
		"uplot-license.txt": []byte(ChartLicense)}
	for _, embedded := range []embed.FS{shared, page} {
		files, _ := embedded.ReadDir("assets") // Embedded files are always readable.
		for _, f := range files {
			bodies[f.Name()], _ = embedded.ReadFile("assets/" + f.Name())
		}
	}
	all := map[string]File{}
	for name, body := range bodies {
		sum := sha256.Sum256(body)
		tag := `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
		all[name] = File{Body: body, Type: kinds[path.Ext(name)], Tag: tag}
	}
	return all
}

// ServeHTTP serves the file. Browsers must revalidate it, so they get the new page after an upgrade.
func (f File) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	head := w.Header()
	setSecurityHeaders(head)
	head.Set("Content-Type", f.Type)
	head.Set("Content-Security-Policy", policy)
	head.Set("Cross-Origin-Opener-Policy", "same-origin")
	head.Set("Cache-Control", "no-cache")
	head.Set("ETag", f.Tag)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(f.Body))
}

// Uncached wraps a handler of data, whose responses must not be cached.
func Uncached(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		w.Header().Set("Cache-Control", "no-store")
		serve(w, r)
	}
}

// WriteProblem answers with an error in the format of the HTTP API.
func WriteProblem(w http.ResponseWriter, slug string, status int, detail string) {
	w.Header().Set("Content-Type", web.ProblemContentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	// An error means that the client is gone.
	_, _ = w.Write(append(web.AppendProblem(nil, slug, status, detail), "}\n"...))
}

func setSecurityHeaders(head http.Header) {
	head.Set("X-Content-Type-Options", "nosniff")
	head.Set("Referrer-Policy", "no-referrer")
	head.Set("Cross-Origin-Resource-Policy", "same-origin")
}

// ChartScript is the chart library uPlot, unchanged. It defines the global name uPlot.
//
//go:embed uplot.js
var ChartScript string

// ChartStyle is the style sheet that the library needs.
//
//go:embed uplot.css
var ChartStyle string

// ChartLicense is the notice that must go with each copy of the library.
//
//go:embed uplot-license.txt
var ChartLicense string
