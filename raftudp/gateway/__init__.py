"""The HTTP gateway. See raftudp/docs/http-gateway.md and raftudp/gateway/README.md."""
