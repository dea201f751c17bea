// Calls with Node's own http2 module, as npm's gRPC client makes them. It prints what it got.
// Usage: node node_client.js PORT CASE REQUEST_IN_HEX
"use strict";
const http2 = require("node:http2");
const { once } = require("node:events");

const [port, name, hex] = process.argv.slice(2);
// Without this option, Node opens only 100 streams before it has the server's settings.
const session = http2.connect(`http://127.0.0.1:${port}`, { peerMaxConcurrentStreams: 2000 });

// Gives the status of gRPC and the size of the answer, or the code of the reset.
function call(method) {
  const stream = session.request({
    ":method": "POST",
    ":path": `/etcdserverpb.KV/${method}`,
    "content-type": "application/grpc",
    te: "trailers",
  });
  const result = { bytes: 0 };
  const note = (headers) => (result.status = headers["grpc-status"]);
  stream.on("response", note).on("trailers", note);
  stream.on("data", (data) => (result.bytes += data.length));
  stream.on("error", () => (result.reset = stream.rstCode));
  stream.end(Buffer.from(hex, "hex"));
  return new Promise((resolve) => stream.on("close", () => resolve(result)));
}

const calls = (count, method) => Array.from({ length: count }, () => call(method));

const cases = {
  async goaway() {
    await once(session, "remoteSettings");
    const running = calls(129, "Put");
    await Promise.race(running);
    session.close(); // sends GOAWAY, and waits for the running calls
    return running;
  },
  crowd: () => calls(1100, "Put"),
  read: () => calls(8, "Range"),
};

(async () => {
  console.log(JSON.stringify(await Promise.all(await cases[name]())));
  session.close();
})();
