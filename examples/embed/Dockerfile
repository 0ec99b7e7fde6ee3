# The image of deploy/kubernetes/embed.yaml:
#
#   CGO_ENABLED=0 GOOS=linux go build -o /tmp/hello/ ./examples/embed
#   docker build -f examples/embed/Dockerfile -t hello:1 /tmp/hello
FROM scratch
COPY embed /embed
USER 65532:65532
ENTRYPOINT ["/embed"]
