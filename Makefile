# Shortcuts. .ci/run has the steps, and knows the nested modules.
.PHONY: build demo quick test bench check

build: # ./jatah as it is released, with the Envoy port
	go -C server/envoy build -o ../../jatah ./cmd/jatah
demo:
	go run ./cmd/jatah demo
quick: # after an edit
	.ci/run quick
test:
	.ci/run test nested
bench:
	go test -bench . ./bench
check: # all that CI runs: needs root, and up to an hour
	.ci/run
