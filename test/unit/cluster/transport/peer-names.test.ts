/** Tests dialling peers by host name while DNS lookups of other names hang. */
import { afterEach, expect, test } from "vitest";
import { PeerNames } from "../../../../cluster/transport/peer-names.ts";
import type { HostAddresses, PeerNameResolver } from "../../../../cluster/transport/peer-sockets.ts";
import type { PeerFrame } from "../../../../cluster/transport/transport.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { makePeer, type TestPeer } from "../../../support/tcp-nodes.ts";
import { until } from "../../../support/until.ts";

/** The number of lookups that the system resolver runs concurrently. Others are queued. */
const AT_A_TIME = 2;

/** A fake system resolver: "here" resolves to loopback, and any other lookup hangs. */
class Names {
  readonly asked: string[] = [];
  #underWay = 0;
  readonly #waiting: (() => void)[] = [];

  readonly resolve: PeerNameResolver = async (name) => {
    this.asked.push(name);
    if (this.#underWay === AT_A_TIME) await new Promise<void>((go) => this.#waiting.push(go));
    this.#underWay += 1;
    if (name !== "here") await new Promise(() => undefined);
    this.#underWay -= 1;
    this.#waiting.shift()?.();
    return [{ address: "127.0.0.1", family: 4 }];
  };
}

const FRAME: PeerFrame = { kind: "proposal", group: 0, payload: new Uint8Array(1) };

const stops: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const stop of stops.splice(0)) await stop();
});

async function started(peer: TestPeer): Promise<TestPeer> {
  stops.push(() => peer.transport.stop());
  await peer.transport.start();
  return peer;
}

async function untilHeard(one: TestPeer, two: TestPeer): Promise<void> {
  await until(() => {
    one.transport.send("2", FRAME);
    return two.received.length > 0;
  });
}

test("a restarted peer is reached again while the DNS lookups of other peers hang", async () => {
  const names = new Names();
  const one = await started(makePeer("1", { resolve: names.resolve }));
  const port = await freePort();
  const two = await started(makePeer("2", { port }));
  const peers = new Map([["2", [`here:${port}`]]]);
  one.transport.setPeers(peers);
  await untilHeard(one, two);
  one.transport.setPeers(new Map([...peers, ["3", ["gone:7000"]], ["4", ["lost:7000"]]]));
  await until(() => names.asked.includes("lost"));
  await two.transport.stop();
  await until(() => one.unreachable.includes("2"));
  await untilHeard(one, await started(makePeer("2", { port })));
});

test("a name has only one lookup in progress, however often it is dialled", async () => {
  const names = new Names();
  const one = makePeer("1", { resolve: names.resolve, timings: { connectMs: 20, tickMs: 10 } });
  one.transport.setPeers(new Map([["3", ["gone:7000"]]]));
  await started(one);
  await until(() => one.warnings.includes("a peer cannot be reached; the node keeps trying to connect"));
  expect(names.asked).toEqual(["gone"]);
});

test("the last DNS result is reused after EAI_AGAIN, but not after ENOTFOUND", async () => {
  const [first, next] = [[{ address: "10.0.0.1", family: 4 }], [{ address: "10.0.0.2", family: 4 }]];
  const answers: (HostAddresses | string)[] = [first, "EAI_AGAIN", next, "EAI_AGAIN", "ENOTFOUND"];
  const names = new PeerNames(async () => {
    const answer = answers.shift();
    if (typeof answer === "object") return answer;
    throw Object.assign(new Error("getaddrinfo"), { code: answer });
  });
  const given = async (): Promise<HostAddresses> => names.addressesOf("node-2");
  expect([await given(), await given(), await given(), await given()]).toEqual([first, first, next, next]);
  await expect(given()).rejects.toMatchObject({ code: "ENOTFOUND" });
});
