/** Tests that a client does not exit silently when its connection is closed at once, as a full or stopping node does. */
import { once } from "node:events";
import { createServer, type Server, type Socket } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { sendRequest } from "../../../src/base/runtime/http-request.ts";
import { run } from "./support.ts";

const REFUSAL = JSON.stringify({ code: "member_removed", detail: "ids are never used again" });
const ANSWER = `HTTP/1.1 409 Conflict\r\ncontent-type: application/problem+json\r\ncontent-length: ${REFUSAL.length}\r\n\r\n${REFUSAL}`;

let server: Server | null = null;
afterEach(() => {
  server?.close();
});

/** Starts a server that closes the first `first` connections at once, and responds with a 409 on later ones. */
async function closing(first: number): Promise<string> {
  let connections = 0;
  server = createServer({ allowHalfOpen: true }, (socket: Socket) => {
    socket.on("error", () => undefined);
    connections += 1;
    if (connections <= first) socket.resume().end();
    else socket.once("data", () => socket.end(ANSWER));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("no port");
  return `http://127.0.0.1:${address.port}`;
}

describe("when the server closes a connection right after accepting it", () => {
  test("a joining node retries instead of exiting", async () => {
    const url = await closing(1);
    const dataDir = temporaryDirectory("closed-connection");
    const { code, stdout } = await run([
      ...["serve", "--node-id", "7", "--join", url, "--data-dir", dataDir],
      ...[
        "--mqtt-port",
        "0",
        "--http-port",
        "0",
        "--peer-host",
        "127.0.0.1",
        "--peer-port",
        String(await freePort()),
      ],
    ]);
    removeDirectory(dataDir);
    expect(code).toBe(1);
    expect(stdout.toString()).toContain('"code":"join_refused"');
  });

  test("a request fails with ECONNRESET", async () => {
    const asking = sendRequest(new URL(await closing(1_000)), { silenceMsMax: 60_000 });
    await expect(asking).rejects.toMatchObject({ code: "ECONNRESET" });
  });
});
