"""The HTTP gateway. See raftudp/docs/guides/use/http.md and raftudp/gateways/http/README.md."""
