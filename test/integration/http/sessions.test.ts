/** Tests listing, showing and deleting MQTT sessions over HTTP, and disconnecting clients on any node. */
import { afterEach, beforeEach, describe, expect, it, test } from "vitest";
import type { ConnectedClient } from "../../../src/protocols/protocol-server.ts";
import type {
  OpenSessionCommand,
  SessionCommand,
  SubscriptionOptions,
  Will,
} from "../../../src/state-machine/command.ts";
import { NO_PROPERTIES, SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import type { CommandResult, Opened } from "../../../src/state-machine/effects.ts";
import { expectProblem } from "../../support/answers.ts";
import { callsTo } from "../../support/http-calls.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";

interface Row {
  readonly clientId: string;
}
interface Page {
  readonly sessions: readonly Row[];
  readonly next: string | null;
}

const WILL: Will = {
  topic: "last/words",
  payload: Buffer.from("bye"),
  contentType: "",
  qos: 1,
  retain: false,
  properties: NO_PROPERTIES,
  expirySeconds: 0,
  delaySeconds: 0,
};

let host: HttpHost;
let displaced: string[];
beforeEach(async () => {
  host = await startHttpHost();
  displaced = [];
  host.broker.listenToSessions({
    displaced: ({ clientId, reason }) => displaced.push(`${clientId} ${reason}`),
    assigned: () => undefined,
  });
});
afterEach(() => host.close());

const openSession = (clientId: string, change: Partial<OpenSessionCommand> = {}): OpenSessionCommand => ({
  kind: "open-session",
  clientId,
  cleanStart: false,
  expirySeconds: 60,
  will: null,
  ...change,
});

async function opened(clientId: string, change: Partial<OpenSessionCommand> = {}): Promise<Opened> {
  return (await host.broker.perform(openSession(clientId, change))) as Opened;
}

/** Applies a command as if node 2 had received it. */
function onNode2(command: SessionCommand): CommandResult {
  const { machine } = host.broker;
  const sequence = machine.origins.lastOf("2").sequence + 1;
  const timeMs = host.broker.timeMs;
  const envelope = { origin: "2", incarnation: 1, sequence, timeMs, commands: [command] };
  return machine.apply(envelope, machine.appliedIndex + 1).results[0]!;
}

function subscription(filter: string, change: Partial<SubscriptionOptions> = {}): SubscriptionOptions {
  return {
    filter,
    share: "",
    qos: 1,
    noLocal: false,
    retainAsPublished: false,
    retainHandling: 0,
    subscriptionId: 0,
    ...change,
  };
}

const subscribed = ({ session, epoch }: Opened, ...subscriptions: SubscriptionOptions[]) =>
  host.broker.perform({ kind: "subscribe", session, epoch, subscriptions });
const closed = ({ session, epoch }: Opened) =>
  host.broker.perform({
    kind: "close-session",
    session,
    epoch,
    withWill: false,
    expirySeconds: null,
    sentThrough: 0,
  });

const remove = (path: string) => fetch(`${host.url}${path}`, { method: "DELETE" });
const { get, publish } = callsTo(() => host.url);
async function pageAt(path: string): Promise<Page> {
  return (await (await get(path)).json()) as Page;
}
const idsOf = ({ sessions }: Page): string[] => sessions.map(({ clientId }) => clientId);

describe("a session", () => {
  it("is shown with its replicated state and subscriptions", async () => {
    const session = await opened("sensor/1", { will: WILL });
    await subscribed(
      session,
      subscription("a/#", {
        qos: 2,
        noLocal: true,
        retainAsPublished: true,
        retainHandling: 2,
        subscriptionId: 7,
      }),
      subscription("b", { share: "pool" }),
    );
    await publish("a", "x");
    await publish("b", "x");
    const shown = await (await get("/sessions/sensor%2F1")).json();
    expect(shown).toEqual({
      clientId: "sensor/1",
      user: "",
      connected: true,
      node: "1",
      kept: true,
      expirySeconds: 60,
      endsAt: null,
      createdAt: expect.any(Number),
      since: expect.any(Number),
      subscriptions: 2,
      lag: 2,
      lagExact: true,
      lagTrend: null,
      inFlight: 1,
      will: true,
      filters: [
        {
          filter: "a/#",
          qos: 2,
          noLocal: true,
          retainAsPublished: true,
          retainHandling: 2,
          subscriptionId: 7,
        },
        {
          filter: "$share/pool/b",
          qos: 1,
          noLocal: false,
          retainAsPublished: false,
          retainHandling: 0,
          subscriptionId: null,
        },
      ],
    });
  });

  it("that is offline shows when it expires", async () => {
    await closed(await opened("gone"));
    const shown = (await (await get("/sessions/gone")).json()) as { readonly since: number };
    expect(shown).toMatchObject({ connected: false, node: null, endsAt: shown.since + 60_000 });
  });

  it("that never expires has a null expiry", async () => {
    await closed(await opened("for-ever", { expirySeconds: SESSION_NEVER_EXPIRES }));
    expect(await (await get("/sessions/for-ever")).json()).toMatchObject({
      expirySeconds: null,
      endsAt: null,
    });
  });

  it("that is not persistent shows no subscriptions and no lag", async () => {
    await opened("brief", { expirySeconds: 0 });
    await publish("a", "x");
    const shown = await (await get("/sessions/brief")).json();
    expect(shown).toMatchObject({ kept: false, expirySeconds: 0, subscriptions: 0, lag: 0, filters: [] });
  });

  it("does not show a filter that was unsubscribed", async () => {
    const session = await opened("changed");
    await subscribed(session, subscription("a"), subscription("b"));
    const filters = [{ filter: "a", share: "" }];
    await host.broker.perform({
      kind: "unsubscribe",
      session: session.session,
      epoch: session.epoch,
      filters,
    });
    expect(await (await get("/sessions/changed")).json()).toMatchObject({
      subscriptions: 1,
      filters: [{ filter: "b" }],
    });
  });

  it("on another node is shown with that node", async () => {
    onNode2(openSession("elsewhere"));
    expect(await (await get("/sessions/elsewhere")).json()).toMatchObject({ connected: true, node: "2" });
  });

  it("that does not exist returns 404", async () => {
    await expectProblem(await get("/sessions/nobody"), 404, "session_not_found");
    await expectProblem(await get("/sessions/%zz"), 400, "invalid_request");
  });
});

describe("the session list", () => {
  it("is in creation order, and its pages neither repeat nor skip a session", async () => {
    for (const id of ["c", "a", "e", "b", "d"]) await opened(id);
    expect(idsOf(await pageAt("/sessions"))).toEqual(["c", "a", "e", "b", "d"]);
    const first = await pageAt("/sessions?limit=2");
    expect(idsOf(first)).toEqual(["c", "a"]);
    await remove("/sessions/a");
    const second = await pageAt(`/sessions?limit=2&cursor=${first.next}`);
    expect(idsOf(second)).toEqual(["e", "b"]);
    const last = await pageAt(`/sessions?limit=2&cursor=${second.next}`);
    expect([idsOf(last), last.next]).toEqual([["d"], null]);
  });

  it("has the same fields as a single session, except the filters", async () => {
    await subscribed(await opened("one"), subscription("a"));
    const { filters: _filters, ...shown } = (await (await get("/sessions/one")).json()) as Record<
      string,
      unknown
    >;
    expect((await pageAt("/sessions")).sessions).toEqual([shown]);
  });

  test.each([
    "limit=0",
    "limit=1001",
    "limit=x",
    "cursor=nonsense",
    "cursor=LTE",
    "cursor=MDE",
    "cursor=MS41",
  ])("?%s is refused", async (query) => {
    await expectProblem(await get(`/sessions?${query}`), 400, "invalid_request");
    expect(host.cluster.calls).toEqual([]);
  });
});

describe.each(["/sessions", "/sessions/late"])("%s", (path) => {
  it("waits until this node has caught up, unless ?consistency=local", async () => {
    host.cluster.onBarrier = async () => void (await opened("late"));
    expect(await (await get(path)).text()).toContain("late");
    expect(host.cluster.calls).toEqual([["readBarrier"]]);
    host.cluster.refusal = "no_leader";
    await expectProblem(await get(path), 503, "no_leader");
    expect((await get(`${path}?consistency=local`)).status).toBe(200);
    await expectProblem(await get(`${path}?consistency=eventual`), 400, "invalid_request");
  });
});

describe("DELETE /sessions/{id}", () => {
  it("ends a session, disconnects its client and publishes its will", async () => {
    await opened("sensor", { will: WILL });
    expect((await remove("/sessions/sensor")).status).toBe(204);
    await expectProblem(await get("/sessions/sensor"), 404, "session_not_found");
    expect(displaced).toEqual(["sensor administrative"]);
    expect(host.broker.store.messages.map(({ topic }) => topic.name)).toEqual(["last/words"]);
  });

  it("ends an offline session", async () => {
    await closed(await opened("offline"));
    expect((await remove("/sessions/offline")).status).toBe(204);
    expect(displaced).toEqual([]);
    await expectProblem(await remove("/sessions/offline"), 404, "session_not_found");
  });

  it("returns 503 when there is no leader", async () => {
    await opened("stays");
    host.broker.refusal = "no_leader";
    await expectProblem(await remove("/sessions/stays"), 503, "no_leader");
  });
});

describe("DELETE /clients/{id}", () => {
  it("disconnects a client on another node, and keeps its session", async () => {
    onNode2(openSession("elsewhere"));
    expect((await remove("/clients/elsewhere")).status).toBe(204);
    expect(host.broker.commands.at(-1)).toEqual({
      kind: "displace-session",
      clientId: "elsewhere",
      forget: false,
    });
    expect(await (await get("/sessions/elsewhere")).json()).toMatchObject({ connected: false });
    await expectProblem(await remove("/clients/elsewhere"), 404, "not_found");
  });

  it("disconnects a local client without a commit", async () => {
    const kicked: string[] = [];
    const own = await startHttpHost({ kick: (id) => kicked.push(id) > 0 });
    own.cluster.refusal = "no_leader";
    expect((await fetch(`${own.url}/clients/mine`, { method: "DELETE" })).status).toBe(204);
    expect([kicked, own.broker.commands]).toEqual([["mine"], []]);
    await own.close();
  });

  it("catches up with the leader before it reports an unknown client", async () => {
    host.cluster.onBarrier = () => void onNode2(openSession("just-now"));
    expect((await remove("/clients/just-now")).status).toBe(204);
    host.cluster.refusal = "no_leader";
    await expectProblem(await remove("/clients/nobody"), 503, "no_leader");
  });
});

describe("the clients of a node", () => {
  const client = (id: string, edge: "mqtt" | "sse" = "mqtt"): ConnectedClient => ({
    id,
    edge,
    meter: null,
    backlog: () => null,
    view: () => {
      viewed += 1;
      const address = "127.0.0.1:1";
      return { id, edge, address, connectedAtMs: 5, subscriptions: [], user: "", behind: false };
    },
  });
  let viewed = 0;

  it("are paged in the order of their ids", async () => {
    const clients = [client("b"), client("sse-1", "sse"), client("ç"), client("a"), client("sse-1")];
    const many = await startHttpHost({ clients: () => clients });
    const found: string[] = [];
    let cursor = "";
    for (let pages = 1; cursor !== "end"; pages += 1) {
      const answer = await fetch(`${many.url}/clients?limit=2&cursor=${cursor}`);
      const page = (await answer.json()) as { clients: { id: string; edge: string }[]; next: string | null };
      found.push(...page.clients.map(({ id, edge }) => `${edge} ${id}`));
      cursor = page.next ?? "end";
      expect(pages).toBeLessThan(4);
    }
    // The server must build each client's details only once, for the page that lists that client.
    expect(viewed).toBe(clients.length);
    expect(found).toEqual(["mqtt a", "mqtt b", "mqtt sse-1", "sse sse-1", "mqtt ç"]);
    await many.close();
  });

  test.each(["limit=0", "limit=1001", "cursor=YQ", "cursor=%%"])("?%s is refused", async (query) => {
    await expectProblem(await get(`/clients?${query}`), 400, "invalid_request");
  });
});
