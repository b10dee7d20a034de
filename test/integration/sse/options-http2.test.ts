/** Tests that ending one HTTP/2 stream leaves the connection open, and does not mark the clients of its other streams as offline. */
import { afterAll, expect, it } from "vitest";
import { ask2, Exchange, sessionAt } from "../tls/http2-client.ts";
import { startTlsNode } from "../tls/support.ts";

const origin = "https://app.test";
const { https, close } = await startTlsNode({ corsOrigins: [origin] });
afterAll(close);

it("an HTTP/2 stream that ends removes only its own presence, and a reconnect gets a 204 with CORS headers", async () => {
  const session = await sessionAt(https);
  const follow = (path: string) => new Exchange(session, `GET ${path}`).answered();
  const watcher = await follow("/stream?topic=on/%2B&event=topic&format=raw&presence=on/watcher&grace=0");
  const path = "/topics/job/stream?until=end&event=name&presence=on/reader&grace=0";
  const reader = await follow(path);
  const { json } = await ask2(session, "POST /topics/job/messages?event=done&end=true", {}, "x");
  const id = String(json["id"]);
  const last = `id: ${id}\nevent: done\ndata: x\n\nevent: end\nid: ${id}~end\ndata: {"topic":"job"}\n\n`;
  expect((await reader.closed()).text.slice(-last.length)).toBe(last);
  await watcher.through("event: on/reader\ndata: \n");
  expect(watcher.text).not.toContain("event: on/watcher\ndata: \n");
  const again = await ask2(session, `GET ${path}`, { origin, "last-event-id": id });
  expect(again.headers).toMatchObject({
    ":status": 204,
    "access-control-allow-origin": origin,
    "cache-control": "no-store",
  });
});
