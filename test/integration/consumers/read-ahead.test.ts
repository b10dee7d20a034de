/** Tests the cost of a worker that sends its next pull together with an acknowledgement. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { parsedResponse, RawConnection } from "../../support/raw-http.ts";
import { startTestNode } from "../../support/test-node.ts";
import { Api, receiptsOf } from "./api.ts";

/** Returns a function that writes a request synchronously, so that the test decides when it arrives. */
async function connect(port: number) {
  const raw = await RawConnection.open(port);
  onTestFinished(() => raw.close());
  return async (path: string, body = "") => {
    raw.clear();
    raw.send(`POST ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    const whole = await raw.until((received) => {
      const response = parsedResponse(received);
      return String(response.body.length) === response.headers["content-length"];
    });
    return JSON.parse(parsedResponse(whole).body);
  };
}

it("an acknowledgement shares its log entry with a pull that arrives one turn of the event loop later", async () => {
  const node = await autoClose(startTestNode());
  const api = new Api(node.url);
  await api.add("ahead");
  await api.publishMany("ahead/a", 20);
  const [pulls, acks] = [await connect(node.httpPort), await connect(node.httpPort)];
  const appends = async (): Promise<number> =>
    Number(/^jangada_log_appends_total (\d+)/m.exec(await api.text("/metrics"))?.[1]);
  let pulled = await pulls("/consumers/ahead/pull");
  const before = await appends();
  for (let batch = 0; batch < 10; batch += 1) {
    await nextTurn();
    const acked = acks("/consumers/ahead/ack", JSON.stringify({ done: receiptsOf(pulled.messages) }));
    await nextTurn();
    [pulled] = await Promise.all([pulls("/consumers/ahead/pull"), acked]);
  }
  // The node's own entries may add a few.
  expect((await appends()) - before).toBeLessThan(15);
  expect(await api.show("ahead")).toMatchObject({ done: 10 });
});
