package release

import (
	"debug/elf"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// The images need a Docker engine, and the bill of materials needs a tool that takes long to compile.
// Other steps of .ci/run do what the hooks of "before" do.
const skips = "--skip=docker,sbom,before"

func TestASnapshot(t *testing.T) {
	repository, _ := copyRepository(t)
	// The tag of a nested module is the nearest, and must not be taken for a version.
	repository.run(t, `git tag v1.2.3 && git commit -q --allow-empty -m next && git tag contrib/grpc/v1.2.4
		git commit -q --allow-empty -m last
		goreleaser release --snapshot `+skips)
	const stamp = "jatah v1.2.3-SNAPSHOT-"
	dist := shell{dir: filepath.Join(repository.dir, "dist")}

	t.Run("checksums", func(t *testing.T) {
		dist.expect(t, "sha256sum --check SHA256SUMS", ".tar.gz: OK", ".deb: OK", ".rpm: OK", ".apk: OK")
	})
	t.Run("archive", func(t *testing.T) {
		dist.expect(t, "mkdir archive && tar -xvf *.tar.gz -C archive", "LICENSE", "licenses.txt")
		dist.expect(t, "archive/jatah version", stamp)
		checkStatic(t, dist.dir+"/archive/jatah")
	})
	t.Run("Envoy port", func(t *testing.T) {
		dist.expect(t, "unshare --net --pid --fork bash -eu -o pipefail <<'END'\n"+callTheEnvoyPort+"END",
			"call 1: 08 01", "call 2: 08 02")
	})
	t.Run("deb", func(t *testing.T) {
		dist.run(t, "mkdir layers")
		dist.expect(t, "unshare --mount --net --pid --fork bash -eu -o pipefail <<'END'\n"+useThePackage+"END",
			stamp, "secret: 640 root:jatah", "first take: 200", "cluster on 0.0.0.0:7946, encrypted",
			"warnings without state_dir: 0", "run: chgrp jatah /etc/jatah/secret", "kept by the upgrade", "removed")
	})
	t.Run("example", func(t *testing.T) {
		// check tries the addresses, and this machine lacks those of the example.
		dist.run(t, `dpkg-deb --extract *.deb deb && deb/usr/bin/jatah secret new >secret
			echo "tokens: [{name: web, role: take, token: $(deb/usr/bin/jatah secret new)}]" >tokens.yaml
			export JATAH_CLUSTER_SECRET_FILE=secret JATAH_TOKENS_FILE=tokens.yaml
			deb/usr/bin/jatah check --http 127.0.0.1:8080 --bind 0.0.0.0:7946 deb/usr/share/jatah/example.yaml`)
	})
}

// callTheEnvoyPort sends two gRPC calls with the domain d and the descriptor k=v, whose limit is one. It prints the
// first field of each answer, in which 1 means OK and 2 OVER_LIMIT.
const callTheEnvoyPort = `
ip link set lo up
mkdir envoy && tar -xf *.tar.gz -C envoy && cd envoy
echo '{domain: d, descriptors: [{key: k, rate_limit: {limit: api}}]}' >rules.yaml
./jatah serve --state-dir none --limit api=1/day --envoy 127.0.0.1:8081 --envoy-config rules.yaml &
for _ in {1..600}; do
	./jatah health && break
	sleep 0.1
done
printf '\0\0\0\0\x0d\x0a\x01d\x12\x08\x0a\x06\x0a\x01k\x12\x01v' >request
for call in 1 2; do
	curl -sS --noproxy '*' --http2-prior-knowledge -H 'Content-Type: application/grpc' --data-binary @request \
		-o answer 127.0.0.1:8081/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit
	echo "call $call:$(od -An -tx1 -j5 -N2 answer)"
done
`

// useThePackage installs, runs, upgrades and removes the package. All changes go to layers over the machine's folders.
// The script stands in for systemd: it runs the unit's command as the unit's user. test/deploy uses a real one.
const useThePackage = `
mount -t tmpfs tmpfs layers
for dir in etc usr var; do
	mkdir layers/$dir layers/$dir.work
	mount -t overlay overlay -o lowerdir=/$dir,upperdir=layers/$dir,workdir=layers/$dir.work /$dir
done
mount -t tmpfs tmpfs /run
ip link set lo up

dpkg --install *.deb
/usr/bin/jatah version
stat -c 'secret: %a %U:%G' /etc/jatah/secret

unit=/usr/lib/systemd/system/jatah.service
as_jatah='setpriv --reuid jatah --regid jatah --init-groups'
PATH=/usr/bin $as_jatah $(sed -n 's/^ExecStart=//p' $unit) &
for _ in {1..600}; do
	/usr/bin/jatah health && break
	sleep 0.1
done
curl -sS --noproxy '*' -o /dev/null -w 'first take: %{http_code}\n' 127.0.0.1:8080/v1/take \
	-H 'Content-Type: application/json' -d '{"limit": "api", "key": "alice"}'
kill $!
wait $!

/usr/bin/jatah check --bind 0.0.0.0:7946 /etc/jatah/jatah.yaml
echo 'limits: []' >/etc/jatah/plain.yaml
echo "warnings without state_dir: $(HOME=/root /usr/bin/jatah check /etc/jatah/plain.yaml | grep -c warning)"
chmod 600 /etc/jatah/secret
/usr/bin/jatah check /etc/jatah/jatah.yaml || chmod 640 /etc/jatah/secret

echo '# changed' >>/etc/jatah/jatah.yaml
before=$(cat /etc/jatah/*)
dpkg --install *.deb
[[ $(cat /etc/jatah/*) == "$before" ]] && echo 'kept by the upgrade'

dpkg --remove jatah
[[ ! -e /usr/bin/jatah && -e /etc/jatah/secret ]] && echo removed
`

func checkStatic(t *testing.T, path string) {
	t.Helper()
	program, err := elf.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = program.Close() }()
	libraries, err := program.ImportedLibraries()
	if err != nil || len(libraries) > 0 {
		t.Errorf("the program is not static: it needs %q, %v", libraries, err)
	}
}

func TestAReleaseStopsAtAFailedCheck(t *testing.T) {
	repository, _ := copyRepository(t)
	released := "v" + version(t)
	for _, c := range []struct{ tag, requires, reason string }{
		{"v99.0.0", released, "the tag is v99.0.0, but the files name"},
		{released, "v0.0.1", "requires v0.0.1; raise it to " + released},
		{released, released, "NOT CHECKED"},
	} {
		repository.run(t, raise(t, c.requires)+" && git commit -q -a --allow-empty -m next && git tag -f "+c.tag)
		out, err := repository.try(t, "GOVULNDB=file:///absent goreleaser release --clean --skip=docker,sbom")
		if err == nil || !strings.Contains(out, c.reason) {
			t.Errorf("%s: %v, want a failure with %q\n%s", c.tag, err, c.reason, out)
		}
	}
	if tags := repository.run(t, "git ls-remote --tags origin"); tags != "" {
		t.Errorf("published: %s", tags)
	}
}

func TestUsersCanFetchARelease(t *testing.T) {
	repository, remote := copyRepository(t)
	released := "v" + version(t)
	repository.run(t, fmt.Sprintf("git tag %s && git push -q origin %[1]s", released))
	repository.run(t, "goreleaser release "+skips+",nfpm")

	user := newUser(t, remote)
	// Go makes the module's archive from the tag, as a public proxy would. Its downloads then serve as a file-based
	// proxy, and Git is out of reach.
	user.run(t, fmt.Sprintf(`go mod download %s@%s && cp -r "$GOMODCACHE/cache/download" proxy
		go clean -modcache`, module, released))
	user.expect(t, fmt.Sprintf(`export GOPROXY="file://$PWD/proxy,$GOPROXY" GONOPROXY=none GOVCS='*:off'
		go install %s/cmd/jatah@%s && "$GOBIN/jatah" version`, module, released),
		"jatah "+released, "without the Envoy port")
	for _, folder := range nestedModules(t) {
		user.install(t, folder, released, released)
	}
}
