/** Tests that a change of the schemas holds at a node that has not applied it yet. */
import { expect, it, onTestFinished, vi } from "vitest";
import { TcpTransport } from "../../../cluster/transport/tcp-transport.ts";
import { Submitter } from "../../../src/replica/submitting/submitter.ts";
import { proxyTo } from "../../support/endpoints.ts";
import { until } from "../../support/until.ts";
import { Api } from "../consumers/api.ts";
import { clientAt, edgeOf, type Logged, started, threeMembers } from "../edges/stage.ts";
import { INVALID, lettersOf, schemaOf, setSchema, storedIn } from "./support.ts";

interface Lagging {
  readonly admin: Api;
  readonly node: Logged;
  /** Holds back the log entries for `node`, or lets them through again. */
  hold(isHeld: boolean): void;
}

async function laggingEdge(): Promise<Lagging> {
  const member = await started();
  const proxy = await proxyTo(member.node.http);
  const node = await edgeOf([{ url: `http://${proxy.authority}` }]);
  return { admin: new Api(member.url), node, hold: (is) => (is ? proxy.pause("client") : proxy.resume()) };
}

async function laggingMember(): Promise<Lagging> {
  const members = await threeMembers();
  const { leaderId } = await new Api(members[0]!.url).do("GET /cluster");
  const node = members.find(({ node }) => node.nodeId !== leaderId)!;
  const { send } = TcpTransport.prototype;
  let isHeld = false;
  vi.spyOn(TcpTransport.prototype, "send").mockImplementation(function (this: TcpTransport, to, frame) {
    const hasEntries = frame.kind === "raft" && frame.message.entries.length > 0;
    if (!(isHeld && hasEntries && to === node.node.nodeId)) send.call(this, to, frame);
  });
  const hold = (is: boolean): void => {
    isHeld = is;
  };
  return { admin: new Api(members[Number(leaderId) - 1]!.url), node, hold };
}

const PAYLOADS = Array.from({ length: 20 }, (_, at) => JSON.stringify({ lat: at % 2 === 0 ? at : `${at}` }));
const withParity = (parity: number): string[] => PAYLOADS.filter((_, at) => at % 2 === parity);

it.each([
  ["an edge", laggingEdge],
  ["a member", laggingMember],
])("%s that lags judges by the newest schemas, and keeps each client's order", async (_, start) => {
  onTestFinished(() => void vi.restoreAllMocks());
  const { admin, node, hold } = await start();
  await setSchema(admin, "other");
  const [old, modern] = [await clientAt(node, { protocolVersion: 4 }), await clientAt(node)];
  const submit = vi.spyOn(Submitter.prototype, "submit");
  const publishes = () =>
    submit.mock.calls.flatMap(([command]) => (command.kind === "publish" ? [command] : []));

  /** Publishes at the node after a change has returned, and before the node has heard of it. */
  async function publishAfter(change: () => Promise<unknown>, prefix: string) {
    hold(true);
    await change();
    submit.mockClear();
    const told = Promise.all([
      new Api(node.url).ask(`POST /topic/messages?topic=${prefix}/http`, INVALID).then((it) => it.outcome),
      Promise.all(
        PAYLOADS.map((payload) =>
          modern.publishAsync(`${prefix}/5`, payload, { qos: 1 }).then(
            () => 0,
            ({ code }) => code,
          ),
        ),
      ),
      ...PAYLOADS.map((payload) => old.publishAsync(`${prefix}/3`, payload, { qos: 1 })),
    ]);
    await until(() => publishes().length === 41);
    const markedAtFirst = publishes().filter(({ violation }) => violation !== undefined).length;
    hold(false);
    const [http, codes] = await told;
    return { markedAtFirst, http, codes };
  }

  expect(await publishAfter(() => setSchema(admin, "t/#"), "t/set")).toEqual({
    markedAtFirst: 0,
    http: "invalid_payload",
    codes: PAYLOADS.map((_, at) => (at % 2) * 0x99),
  });
  for (const topic of ["t/set/3", "t/set/5"]) expect(await storedIn(admin, topic)).toEqual(withParity(0));
  expect((await lettersOf(admin, "t/set/3")).map(({ payload }) => payload)).toEqual(withParity(1));
  expect((await schemaOf(admin, "t/#")).refused).toBe(21);

  expect(await publishAfter(() => admin.do("DELETE /schemas?filter=t/%23"), "t/removed")).toEqual({
    markedAtFirst: 21,
    http: 201,
    codes: PAYLOADS.map(() => 0),
  });
  for (const topic of ["t/removed/3", "t/removed/5"]) expect(await storedIn(admin, topic)).toEqual(PAYLOADS);
});
