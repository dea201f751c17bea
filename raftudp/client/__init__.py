"""The Python client: a session without I/O, and two clients that run it on a socket.

Reading order:

- `requests`: what callers submit; `results`: what they get
- `request_table`: each message, its answer, and who gives it; `refusals`: what a refusal means
- `client_session`: the protocol of one client
- `leadership`: finds the leader
- `pending`: requests that wait for an answer. Their kinds are in `questions`, `range_reads`,
  `change_requests`, `lock_waits` and `administrative_requests`
- `window`: when requests are sent and repeated while replicas are busy
- `writes`: each write runs exactly once; `feature_gate`: writes that need a feature level
- `request_transport`: sends requests and receives answers, also those that are too large for one
  datagram
- `fast_path`: a shorter way for one small request
- `link`: the session with a socket and a clock
- `blocking_client`, `blocking_state` and `session_thread`: the blocking client
- `async_client` and `async_state`: the one for asyncio
- `client_base`: what both share; `methods`: the logic of their methods; `calls`: runs a request
- `destination` and `cluster_moves`: which cluster a client uses; `waits`: how its calls pause
- `contention`: the retries of `update`; `change_scope`: keeps them in one recovery epoch
- `admin_calls`: builds the requests that change servers or the cluster
- `keys`, `steps`, `restore_requests` and `many_keys`: calls for other parts of raftudp
"""
