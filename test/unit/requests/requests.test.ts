import { describe, expect, it, onTestFinished, vi } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { RecentReplies } from "../../../src/services/requests/recent-replies.ts";
import { Requests } from "../../../src/services/requests/requests.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { replyCommand } from "../../../src/state-machine/command.ts";
import { call, said } from "../../integration/requests/stage.ts";
import { HttpTestBroker, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { until } from "../../support/until.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";

const BODY = { payload: Buffer.from("ok"), contentType: "a/b", properties: Buffer.from([9, 0, 1, 0x37]) };
const REPLY = replyCommand("$reply/n1", { ...BODY, qos: 1, retain: false, expiresAtMs: 0 });

it("a reply command matches the golden bytes", () => {
  const golden = readGolden("reply-v7.txt").get("reply")!;
  const envelope = decodeEnvelope(golden);
  expect(envelope.commands).toEqual([REPLY]);
  expect(Buffer.from(encodeEnvelope({ ...envelope, commands: [REPLY] }))).toEqual(inCurrentFormat(golden));
});

describe("the cache of recent replies", () => {
  function remembering() {
    const clock = new ManualClock();
    const recent = new RecentReplies(clock);
    let sent = 0;
    const send = (count: number, bytes: number, userOf: (nth: number) => string): string[] =>
      Array.from({ length: count }, (_, nth) => {
        sent += 1;
        recent.add(`$reply/k${sent}`, { ...BODY, payload: Buffer.alloc(bytes) }, userOf(nth));
        return `$reply/k${sent}`;
      });
    return { clock, send, kept: (topics: string[]) => topics.filter((topic) => recent.get(topic)) };
  }

  it("keeps the latest replies within its byte limit", () => {
    const { send, kept } = remembering();
    const topics = send(20, limits.recentReplyBytesMax / 21, () => "worker");
    const counts = new Set<number>();
    while (topics.length < 100) {
      topics.push(...send(1, limits.recentReplyBytesMax / 21, () => "worker"));
      counts.add(kept(topics).length);
    }
    expect([...counts].sort()).toEqual([18, 19, 20]);
    const huge = send(1, limits.recentReplyBytesMax, () => "worker");
    expect(kept([...topics, ...huge])).toEqual(topics.slice(-kept(topics).length));
  });

  it.each([
    [50_000, 0],
    [20, 1_000_000],
  ])("evicts only the replies of a user who floods it with %i replies of %i bytes", (count, bytes) => {
    const { send, kept } = remembering();
    const honest = [...send(1_000, 100, (nth) => `device-${nth}`), ...send(100, 1_000, () => "worker")];
    send(count, bytes, () => "greedy");
    expect(kept(honest)).toEqual(honest);
  });

  it("evicts the oldest replies among many devices, and those of long-idle users first", () => {
    const { clock, send, kept } = remembering();
    const fleet = send(20_000, 100, (nth) => `device-${nth}`);
    expect(kept(fleet)).toEqual(fleet.slice(-kept(fleet).length));
    clock.advance(3_600_000);
    const busy = send(180, 10_000, () => "worker");
    // The cache has room for the worker's replies and at most 6,300 device replies, so older device replies are gone.
    expect([kept(fleet.slice(0, -6_300)), kept(busy)]).toEqual([[], busy]);
  });
});

describe("requests over HTTP, with a fake broker", () => {
  async function hosted(behaviour = OLDEST_SERVING_VERSION) {
    const broker = new HttpTestBroker(undefined, behaviour);
    const clock = new ManualClock();
    const requests = new Requests(broker, clock);
    const host = await startHttpHost({ requests, waitingRequestsMax: 3 }, broker);
    onTestFinished(() => host.close());
    return { broker, clock, requests, host };
  }

  it("a request fails with no_reply only once log time has reached its expiry", async () => {
    const { broker, clock, requests, host } = await hosted();
    broker.holdCommits();
    const asked = call(host, "now", "timeout=1");
    await until(() => requests.size === 1);
    broker.timeMs += 950;
    clock.advance(1_000);
    expect(requests.size).toBe(1);
    broker.timeMs += 50;
    clock.advance(50);
    expect(await (await asked).json()).toMatchObject({
      code: "no_reply",
      detail: expect.stringContaining("before the cluster confirmed"),
    });
  });

  it.each(["is not committed", "has not read its first attempt"])(
    "a retry that times out while it %s gets outcome_unknown instead of no_reply",
    async (how) => {
      const { broker, clock, requests, host } = await hosted();
      const keyed = { headers: { "idempotency-key": "once" } };
      const first = said(call(host, "now", "timeout=60", keyed));
      await until(() => broker.head === 1);
      const reading = vi.spyOn(broker.messages, "at").mockReturnValue(new Promise(() => undefined));
      if (how === "is not committed") broker.holdCommits();
      const repeat = said(call(host, "now", "timeout=1", keyed));
      await until(() => requests.size === 2 && (how === "is not committed" || reading.mock.calls.length > 0));
      broker.timeMs += 1_000;
      clock.advance(1_000);
      expect(await repeat).toBe("504 outcome_unknown");
      broker.timeMs += 59_000;
      clock.advance(59_000);
      expect(await first).toBe("424 no_reply");
    },
  );

  it("a request that times out while its stored expiry is being read gets outcome_unknown", async () => {
    const { broker, clock, host } = await hosted();
    const reading = vi.spyOn(broker.messages, "at").mockReturnValue(new Promise(() => undefined));
    const asked = said(call(host, "now", "timeout=1"));
    await until(() => reading.mock.calls.length > 0);
    broker.timeMs += 1_000;
    clock.advance(1_000);
    expect(await asked).toBe("504 outcome_unknown");
  });

  it("a request gets 503 when too many are waiting, and large headers count extra towards that limit", async () => {
    const { broker, requests, host } = await hosted();
    for (const round of [1, 2]) {
      const asked = [call(host, ""), call(host, "", "", { headers: { large: "x".repeat(5_000) } })].map(said);
      await until(() => requests.size === 2);
      expect(await said(call(host, ""))).toBe("503 overloaded");
      expect(broker.publishes).toHaveLength(2 * round);
      requests.abandon("the round is over");
      await Promise.all(asked);
    }
  });

  it("a lagging node catches up before it reports a client as absent", async () => {
    const { broker, requests, host } = await hosted();
    host.cluster.readBarrier = async () => {
      broker.performElsewhere("2", {
        kind: "open-session",
        clientId: "dev-7",
        cleanStart: true,
        expirySeconds: 0,
        will: null,
      });
    };
    const asked = said(call(host, "now", "client=dev-7"));
    await until(() => broker.head === 1);
    requests.abandon("the test is over");
    expect(await asked).toBe("504 outcome_unknown");
  });
});
