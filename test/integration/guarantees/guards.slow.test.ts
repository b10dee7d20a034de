/** Tests that no route ignores a safeguard, such as a precondition or a dry run. A route must either obey it or reject the request. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { startHttpHost } from "../../support/http-host.ts";
import { Api } from "../consumers/api.ts";
import { clientAt, edgeOf, secretFile, threeMembers } from "../edges/stage.ts";
import { as, ask, type Headers, PASSWORD } from "../http/access/closed-host.ts";
import { deviceAt } from "../requests/stage.ts";
import { middle, server } from "../tls/certificates.ts";
import { ask2, sessionAt } from "../tls/http2-client.ts";
import { CHANGES, type Change, type Scene } from "./guard-table.ts";

interface Operation {
  readonly method: string;
  readonly path: string;
  readonly operationId: string;
  readonly parameters?: readonly { readonly name: string; readonly in: string }[];
}

interface Guard {
  readonly name: string;
  readonly value: string;
  readonly isHeader?: boolean;
}

const FALSE_GUARDS: readonly Guard[] = [
  { name: "If-Match", value: '"1-0-zzzz"', isHeader: true },
  { name: "If-None-Match", value: "*", isHeader: true },
  { name: "If-Unmodified-Since", value: "Thu, 01 Jan 1970 00:00:00 GMT", isHeader: true },
  { name: "before", value: "1970-01-02T00:00:00Z" },
  { name: "since", value: "2999-01-01T00:00:00Z" },
  { name: "dryRun", value: "true" },
];

type Send = (
  line: string,
  headers: Headers,
  body: unknown,
) => Promise<{ status: number; json: { detail?: unknown } }>;

interface Place {
  readonly send: Send;
  state(): Promise<unknown>;
}

const LISTS = [
  ...["/topics", "/retained?topic=%23", "/delayed", "/consumers", "/sessions", "/shares"].map(
    (path) => `${path}${path.includes("?") ? "&" : "?"}limit=1000`,
  ),
  ...["/retention", "/schemas", "/alarms", "/presence/clients", "/cluster"],
  ...["/access", "/access/revocations", "/access/revoked-certificates"],
];
/**
 * Fields to ignore when comparing state, because they change with time, with background maintenance, or when a busy
 * member responds late.
 */
const MOVING =
  /^(?:rates?|lag.*|.*Index|alive|tolerance|catchUp|edges|term|leaderId|role|usedBytes|nodeBytes|history|.*[rR]eachMs|oldest.*|idle.*|.*PerSecond)$/;

async function stateAt(api: Api): Promise<unknown> {
  const lists = await Promise.all(LISTS.map((path) => api.do(`GET ${path}`)));
  return JSON.parse(JSON.stringify(lists), (key, value) => {
    if (MOVING.test(key)) return undefined;
    // A retention rule's usage is counted in the background. The lists of topics and imports have the current counts.
    if (value?.filter !== undefined && "ageMs" in value) return { ...value, messages: 0, topics: 0 };
    // Retention removes handled dead letters in the background.
    return value?.name?.startsWith?.("$dead/") ? [value.name, value.nextOffset] : value;
  });
}

async function leaderAt(api: Api): Promise<unknown> {
  return [(await api.do("GET /cluster")).leaderId, await stateAt(api)];
}

/** Returns the operations that change state. `POST /stream` is left out, because it only reads. */
async function changingOperations(api: Api): Promise<Operation[]> {
  const paths: Record<string, Record<string, Operation>> = (await api.do("GET /openapi.json")).paths;
  return Object.entries(paths)
    .flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, it]) => ({ ...it, method: method.toUpperCase(), path })),
    )
    .filter(
      ({ method, operationId }) => method !== "GET" && !["postStream", "sharedStreams"].includes(operationId),
    );
}

function sent({ send }: Place, operation: Operation, change: Change, guard?: Guard): ReturnType<Send> {
  const { method, path, parameters = [] } = operation;
  const { given = {}, body } = change;
  const query = new URLSearchParams({ _: "1700000000000" });
  for (const { name, in: where } of parameters)
    if (where === "query" && name in given) query.set(name, given[name] ?? "");
  if (guard !== undefined && !guard.isHeader) query.set(guard.name, guard.value);
  const filled = path.replace(/\{(\w+)\}/g, (_, name: string) => encodeURIComponent(given[name] ?? ""));
  return send(`${method} ${filled}?${query}`, guard?.isHeader ? { [guard.name]: guard.value } : {}, body);
}

async function tryGuards(place: Place, operation: Operation, change: Change): Promise<void> {
  const where = `${operation.method} ${operation.path}`;
  const before = await place.state();
  for (const guard of FALSE_GUARDS) {
    const { status, json } = await sent(place, operation, change, guard);
    const isDeclared = operation.parameters?.some(({ name }) => name === guard.name);
    const obeyed = guard.isHeader ? 412 : 200;
    expect.soft(status, `${where} with ${guard.name}`).toBe(isDeclared ? obeyed : 400);
    if (!isDeclared)
      expect.soft(String(json.detail).toLowerCase(), where).toContain(guard.name.toLowerCase());
  }
  expect.soft(await place.state(), `${where} with guards`).toEqual(before);
  const { status, json } = await sent(place, operation, change);
  expect.soft(status, `${where} without a guard: ${json.detail}`).toBeLessThan(300);
  if (status < 300 && !change.leavesNoTrace)
    await expect.poll(place.state, { message: `${where} without a guard` }).not.toEqual(before);
  await change.after?.();
}

/** Starts a server that pretends to have damaged data. A real node would repair itself before the discard route could be tested. */
async function damagedPlace(): Promise<Place> {
  const givenUp: string[] = [];
  const host = await startHttpHost({
    damage: {
      damagedFiles: 1,
      report: () => ({ nodeId: "1", files: [], checking: false, checkedAt: null, repairedAt: null }),
      check: () => undefined,
      giveUp: async (path) => ({ messages: givenUp.push(path), holes: [] }),
    },
  });
  onTestFinished(() => host.close());
  return { send: (...request) => ask(host.url, ...request), state: async () => [...givenUp] };
}

async function silentAddress(): Promise<string> {
  const silent = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  onTestFinished(() => void silent.close());
  await once(silent, "listening");
  return `127.0.0.1:${(silent.address() as AddressInfo).port}`;
}

/** Starts three members with users, an edge, and a device that replies to requests. */
async function stage() {
  const shared = { clusterSecretFile: secretFile() };
  const tls = { tlsCert: secretFile(server.key + server.cert + middle.cert), httpsPort: 0, mqttsPort: 0 };
  const [member] = await threeMembers({ ...shared, ...tls });
  if (member === undefined) throw new Error("no member");
  const edge = await edgeOf([member], shared);
  const root = as("root");
  const api = new Api(member.url, root);
  await expect.poll(async () => (await api.ask("GET /topics")).status).toBe(200);
  await api.do("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
  const login = { username: "root", password: PASSWORD };
  (await deviceAt(member, login, "echo/#")).echo();
  const session = await sessionAt(member.node.tls?.https ?? "");
  const ways = {
    "HTTP/1.1": (line, headers, body) => ask(member.url, line, { ...root, ...headers }, body),
    "an edge": (line, headers, body) => ask(edge.url, line, { ...root, ...headers }, body),
    async "HTTP/2"(line, headers, body) {
      const { status, text } = await ask2(session, line, { ...root, ...headers }, JSON.stringify(body));
      return { status, json: status < 400 ? {} : JSON.parse(text) };
    },
  } satisfies Record<string, Send>;
  const connect: Scene["connect"] = (clientId, options) =>
    clientAt(member, { ...login, clientId, ...options });
  return { api, ways, connect };
}

it.each(["HTTP/1.1", "HTTP/2", "an edge"] as const)(
  "over %s, a failing precondition or a dry run stops every write route from changing anything",
  async (way) => {
    const [{ api, ways, connect }, damaged, silent] = await Promise.all([
      stage(),
      damagedPlace(),
      silentAddress(),
    ]);
    const operations = await changingOperations(api);
    const rowOf = ({ operationId }: Operation): string => operationId.replace(/InQuery$/, "");
    expect([...new Set(operations.map(rowOf))].sort()).toEqual(Object.keys(CHANGES).sort());
    for (const [nth, operation] of operations.entries()) {
      const row = rowOf(operation);
      const change = await CHANGES[row]?.({ api, name: `n${nth}n`, silent, connect });
      const state = () => (row === "transferLeadership" ? leaderAt(api) : stateAt(api));
      await tryGuards(row === "giveUpDamage" ? damaged : { send: ways[way], state }, operation, change ?? {});
    }
  },
);
