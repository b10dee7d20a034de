/**
 * Tests pipelined requests (RFC 9112, 9.3.2). They are started and answered in order, and their number is limited, so
 * that a thousand requests in one packet do not put a thousand responses in memory.
 */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { postMessage } from "../../support/http-calls.ts";
import { type HttpHost, HttpTestBroker, startHttpHost } from "../../support/http-host.ts";
import { RawConnection } from "../../support/raw-http.ts";

/** Lets a test count and delay history reads. */
class WatchedBroker extends HttpTestBroker {
  histories = 0;
  /** History reads wait for this promise. */
  gate: Promise<void> = Promise.resolve();

  constructor() {
    super();
    const history = this.messages.history.bind(this.messages);
    this.messages.history = async (topic, after, limit) => {
      this.histories += 1;
      await this.gate;
      return history(topic, after, limit);
    };
  }
}

const broker = new WatchedBroker();
let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost({}, broker);
  await postMessage(host.url, "a", "x");
});
afterAll(() => host.close());
beforeEach(() => {
  broker.histories = 0;
  broker.commands.length = 0;
});

const HISTORY = "GET /topics/a/messages HTTP/1.1\r\nHost: x\r\n\r\n";
const PUBLISH = "POST /topics/a/messages HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx";
const DELETE = "DELETE /topics/gone HTTP/1.1\r\nHost: x\r\n\r\n";

const statuses = (text: string): string[] =>
  [...text.matchAll(/HTTP\/1\.1 (\d{3})/g)].map(([, code]) => code!);

function heldHistory(): () => void {
  let open: () => void = () => undefined;
  broker.gate = new Promise((resolve) => {
    open = resolve;
  });
  return open;
}

/** Waits until the server has read the data that was already sent on other connections. */
async function isRead(): Promise<void> {
  for (let i = 0; i < 3; i += 1) await fetch(`${host.url}/healthz`);
}

describe("pipelined requests on one connection", () => {
  it("a history read starts only after the requests before it are answered", async () => {
    const open = heldHistory();
    const raw = await RawConnection.open(host.port);
    raw.send(HISTORY.repeat(500));
    await isRead();
    expect(broker.histories).toBe(1);
    open();
    await raw.until((text) => statuses(text).length === 500);
    expect(broker.histories).toBe(500);
    expect(new Set(statuses(raw.text))).toEqual(new Set(["200"]));
    raw.close();
  });

  it("consecutive publishes are submitted without waiting for each other's commit", async () => {
    const commit = broker.holdCommits();
    const raw = await RawConnection.open(host.port);
    raw.send(PUBLISH.repeat(200));
    await isRead();
    expect(broker.commands).toHaveLength(200);
    commit();
    expect(statuses(await raw.until((text) => statuses(text).length === 200))).not.toContain("503");
    raw.close();
  });

  it("a publish does not overtake an earlier read or deletion", async () => {
    const open = heldHistory();
    const raw = await RawConnection.open(host.port);
    raw.send(PUBLISH + HISTORY + DELETE + PUBLISH);
    await expect.poll(() => broker.histories).toBe(1);
    await isRead();
    expect(broker.commands.map(({ kind }) => kind)).toEqual(["publish"]);
    open();
    expect(statuses(await raw.until((text) => statuses(text).length === 4))).toEqual([
      "201",
      "200",
      "404",
      "201",
    ]);
    expect(broker.commands.map(({ kind }) => kind)).toEqual(["publish", "delete-topic", "publish"]);
    raw.close();
  });

  it("requests after a rejected one are still processed", async () => {
    const raw = await RawConnection.open(host.port);
    raw.send(PUBLISH.replace("messages", "messages?qos=9") + PUBLISH + PUBLISH);
    expect(statuses(await raw.until((text) => statuses(text).length === 3))).toEqual(["400", "201", "201"]);
    raw.close();
  });

  it("a malformed body closes the connection silently, so that an earlier unanswered publish does not seem rejected", async () => {
    const commit = broker.holdCommits();
    const raw = await RawConnection.open(host.port);
    const head = "POST /topics/a/messages HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
    raw.send(`${PUBLISH}${head}no length\r\n`);
    expect(await raw.closed()).toBe("");
    commit();
  });

  it("a request over the pipelining limit gets a 503 after the earlier responses, and the connection closes", async () => {
    const open = heldHistory();
    const raw = await RawConnection.open(host.port);
    // Send more than the server reads at once. If it closed with data unread, the socket would reset and lose the responses.
    raw.send(HISTORY.repeat(limits.httpPipelinedMax + 3_000));
    await isRead();
    open();
    const answers = statuses(await raw.closed());
    expect(answers.slice(0, -1)).toEqual(Array.from({ length: limits.httpPipelinedMax + 1 }, () => "200"));
    expect(answers.at(-1)).toBe("503");
    expect(raw.text).toContain('"code":"overloaded"');
  });
});

it("pipelined requests have a total limit across all connections, and a closed connection frees its share", async () => {
  const connections = limits.httpPipelinedHeldMax / limits.httpPipelinedMax;
  for (let round = 0; round < 2; round += 1) {
    const open = heldHistory();
    const raws: RawConnection[] = [];
    for (let i = 0; i < connections; i += 1) {
      const raw = await RawConnection.open(host.port);
      raws.push(raw.send(HISTORY.repeat(limits.httpPipelinedMax + 1)));
    }
    await isRead();
    const late = await RawConnection.open(host.port);
    late.send(HISTORY + HISTORY);
    await isRead();
    for (const raw of raws) raw.close();
    open();
    expect(statuses(await late.closed())).toEqual(["200", "503"]);
    await expect.poll(() => host.httpServer.connectionsOpen).toBeLessThan(3);
  }
});
