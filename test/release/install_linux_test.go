package release

import (
	"flag"
	"path/filepath"
	"testing"
)

var withInstall = flag.Bool("install", false, "install the nested modules from a git URL, which needs the history")

// publishMain returns the folder of a remote whose branch main has this checkout's history and files.
func publishMain(t *testing.T) (remote string) {
	t.Helper()
	remote = filepath.Join(t.TempDir(), "jatah.git")
	checkout := shell{dir: root, env: append([]string{"remote=" + remote}, gitEnv...)}
	checkout.run(t, `git init -q -b main --bare "$remote"
		export GIT_DIR=$remote
		git -c 'safe.directory=*' fetch -q --tags "$PWD" HEAD:refs/heads/main
		export GIT_WORK_TREE=$PWD
		git read-tree main && git add -A && git commit -q --allow-empty -m 'uncommitted changes'`)
	if prepared := "v" + version(t); isReleased(t, prepared) {
		shell{dir: remote}.run(t, "git rev-parse -q --verify refs/tags/"+prepared+" || git tag "+prepared)
	}
	return remote
}

// In this repository, a nested module builds with the main module beside it. A user gets the version that it requires,
// so this test fails if that is no commit of main, or lacks a name that the nested module uses.
func TestUsersCanInstallFromMain(t *testing.T) {
	if !*withInstall {
		t.Skip("needs -install")
	}
	user := newUser(t, publishMain(t))
	for _, folder := range nestedModules(t) {
		t.Run(folder, func(t *testing.T) { user.install(t, folder, "main", required(t, folder)) })
	}
	t.Run("a service", func(t *testing.T) {
		write(t, filepath.Join(user.dir, "main.go"), ginService)
		user.expect(t, "go mod init hello && go get "+module+"/contrib/gin@main && go mod tidy && go run .",
			"statuses: 200 200 429")
	})
}

// ginService sends itself three requests.
const ginService = `package main

import (
	"context"
	"fmt"
	"log"
	"net/http/httptest"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah"
	jatahgin "github.com/jatah-io/jatah/contrib/gin"
	"github.com/jatah-io/jatah/middleware"
)

func main() {
	node, err := jatah.Start(context.Background(), jatah.Config{StateDir: "none"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	router := gin.New()
	router.Use(jatahgin.Limit(node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerMinute(2)}), middleware.ByIP))
	router.GET("/", func(*gin.Context) {})
	statuses := []any{"statuses:"}
	for range 3 {
		w := httptest.NewRecorder()
		router.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		statuses = append(statuses, w.Code)
	}
	fmt.Println(statuses...)
}
`
