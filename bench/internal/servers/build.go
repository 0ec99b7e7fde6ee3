package servers

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Root returns the directory of the repository. Call it inside the module bench.
func Root(ctx context.Context) (string, error) {
	dir, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/jatah-io/jatah").Output()
	if err != nil {
		return "", fmt.Errorf("servers: finding the repository with go list: %w", err)
	}
	return strings.TrimSpace(string(dir)), nil
}

// buildNode builds the program jatah into dir and returns its path.
func buildNode(ctx context.Context, dir string) (string, error) {
	root, err := Root(ctx)
	if err != nil {
		return "", err
	}
	return build(ctx, root, dir, "jatah", "./cmd/jatah")
}

// BuildHere builds a program of the module bench, or of one that its go.mod requires, and returns its path in dir.
func BuildHere(ctx context.Context, dir, pkg string) (string, error) {
	return build(ctx, "", dir, filepath.Base(pkg), pkg)
}

// build runs go build in a directory, "" being the current one.
func build(ctx context.Context, in, dir, name, pkg string) (string, error) {
	program, err := filepath.Abs(filepath.Join(dir, name))
	if err != nil {
		return "", fmt.Errorf("servers: %w", err)
	}
	cmd := exec.CommandContext(ctx, "go", "build", "-o", program, pkg)
	cmd.Dir = in
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("servers: building %s: %w\n%s", name, err, out)
	}
	return program, nil
}
