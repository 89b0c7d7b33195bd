// Shows without a node that the installed package loads its addon, opens a connection and reports the failure.

const assert = require("node:assert/strict");
const { createServer } = require("node:net");
const { connect, FlotillaError } = require("flotilla-client");

let accepted = false;
const server = createServer((socket) => {
  accepted = true;
  socket.destroy();
});
server.listen(0, "127.0.0.1", async () => {
  await assert.rejects(connect(`127.0.0.1:${server.address().port}`, { connectTimeoutMs: 3000 }), (error) => {
    assert.ok(accepted && error instanceof FlotillaError, error);
    console.log(`TypeScript: the addon works, and reports: ${error.message}`);
    return true;
  });
  server.close();
});
