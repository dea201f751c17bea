"""The HTTP gateway. See raftudp/docs/guides/use/http.md and raftudp/gateway/README.md."""
