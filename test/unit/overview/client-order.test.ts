/** Counts the sessions and event histories that a page of sessions or clients examines. */
import { expect, it } from "vitest";
import { Ranking } from "../../../src/protocols/http/routes/ranking.ts";
import { ClientEvents } from "../../../src/services/overview/clients/events.ts";
import { ClientFinder, type FinderSources } from "../../../src/services/overview/clients/finder.ts";
import { searchByLag } from "../../../src/services/overview/clients/sessions.ts";
import { SharedIds } from "../../../src/services/overview/clients/shared-ids.ts";
import { Meters } from "../../../src/services/overview/statistics/meters.ts";
import { Holdings } from "../../../src/state-machine/holdings.ts";
import { Sessions } from "../../../src/state-machine/sessions/sessions.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { seededRandom } from "../../support/seeded-random.ts";

function fleet(size: number, eventBytes = 16 * 1024 * 1024) {
  const [clock, random] = [new ManualClock(), seededRandom(size)];
  const sessions = new Sessions(new Holdings(), { expect: () => undefined });
  const [events, ranking] = [new ClientEvents(clock, eventBytes), new Ranking(clock)];
  const lags = new Map<string, { lag: number; lagExact: boolean; lagTrend: null }>();
  const note = (id: string, kind: "disconnected" | "connect_refused") =>
    events.note({ id, edge: "mqtt", user: "", address: "10.0.0.1:1" }, { kind });
  const add = (id = random.tag(8)) => {
    sessions.create(id, true, 0, 0);
    note(id, "disconnected");
    return id;
  };
  for (let nth = 0; nth < size; nth += 1) {
    const id = add();
    if (nth < 5) lags.set(id, { lag: nth % 3, lagExact: false, lagTrend: null });
  }
  const counts = { examined: 0 };
  function* counted<Item>(items: Iterable<Item>) {
    for (const item of items) {
      counts.examined += 1;
      yield item;
    }
  }
  const ordered = {
    inOrder(newMax: number) {
      const sorted = sessions.inOrder(newMax);
      return sorted && counted(sorted);
    },
  };
  const snapshot = events.snapshot.bind(events);
  events.snapshot = () => {
    const { refused, inOrder } = snapshot();
    return { refused, inOrder: counted(inOrder) };
  };
  const page = (limit: number, cursor = "") =>
    ranking.searchPage(
      { limit, cursor },
      (visit, isWanted) => searchByLag(ordered, lags, visit, isWanted),
      () => true,
    );
  const lagOf = (id: string) => lags.get(id)?.lag ?? 0;
  const plainSort = () =>
    Array.from(sessions.all(), ({ clientId }) => clientId)
      .sort()
      .sort((one, other) => lagOf(other) - lagOf(one));
  const links = { self: () => "1", nodes: () => ["1"], serve: () => undefined, ask: async () => null };
  const finder = new ClientFinder({
    ...{ clock, links, events, meters: new Meters(clock), sharedIds: new SharedIds(links, events.takeovers) },
    lags: { ofConnections: async () => new Map(), ofOfflineSessions: async () => lags },
    history: { latest: () => undefined },
    clients: () => [],
    sessions: () => ordered,
    sessionOf: (id: string) => sessions.byClientId(id),
    dateOf: (timeMs: number) => timeMs,
  } as unknown as FinderSources);
  const clients = async (limit: number) =>
    (await finder.search({ sort: "lag", text: "", limit }, () => true)).clients.map(({ id }) => id);
  return { sessions, events, counts, add, note, page, clients, plainSort };
}

it("the pages of sessions by lag equal a plain sort while sessions come and go", async () => {
  const { sessions, add, page, plainSort } = fleet(700);
  for (let round = 0; round < 3; round += 1) {
    const ids: string[] = [];
    for (let cursor: string | null = ""; cursor !== null;) {
      const { rows, next } = await page(150, cursor);
      ids.push(...rows);
      cursor = next;
    }
    expect(ids).toEqual(plainSort());
    for (const [nth, session] of sessions.page(5, 200).entries()) {
      sessions.delete(session);
      if (nth % 2 === 0) add(session.clientId);
      if (nth % 4 === 0) sessions.delete(sessions.byClientId(session.clientId)!);
      add();
    }
  }
});

it.each(["sessions", "clients"])("a page of %s examines no more among ten times as many", async (list) => {
  const examinedAmong = async (size: number) => {
    const { counts, page, clients, plainSort } = fleet(size);
    const ids = list === "sessions" ? (await page(10)).rows : await clients(10);
    expect(ids).toEqual(plainSort().slice(0, 10));
    return counts.examined;
  };
  for (const size of [300, 3_000]) expect(await examinedAmong(size)).toBeLessThan(30);
});

it("evicted histories are no longer listed", () => {
  const { events, note } = fleet(0, 64 * 1024);
  const ids = Array.from({ length: 1_000 }, (_, nth) => `client-${nth}`);
  const isRefused = (id: string) => id.endsWith("7");
  for (const id of ids) note(id, isRefused(id) ? "connect_refused" : "disconnected");
  const known = ids.filter((id) => events.of({ id, edge: "mqtt" }) !== undefined);
  const { refused, inOrder } = events.snapshot();
  expect(known.length).toBeLessThan(200);
  expect(Array.from(inOrder, ({ id }) => id)).toEqual(known.toSorted());
  expect(Array.from(refused, ({ id }) => id)).toEqual(known.filter(isRefused));
});
