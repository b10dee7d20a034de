/**
 * A single list of the whole cluster's clients: connected, refused, offline with a session, and disconnected.
 */
import type { VNode } from "preact";
import { useCallback, useEffect, useState } from "preact/hooks";
import { formatNumber } from "../../../../common/format.ts";
import { AddDevice } from "../access/add-device.tsx";
import { ROWS_MAX } from "../api.ts";
import { type Column, columnsFor, Grid } from "../grid.tsx";
import { mayManage } from "../permissions.ts";
import { hashOf, type Route, routeOf } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import { replaceHash, type ViewProps } from "../view.ts";
import { type FoundClient, findClients, type Search, STATES, searchOf, writeSearch } from "./api.ts";
import { CONNECTION_COLUMNS, keyOf, leadingColumns, STATISTICS_COLUMNS } from "./columns.tsx";
import { Disconnect, Forget, mayDisconnect, UnresponsiveNodes } from "./parts.tsx";

const ROWS_FIRST = 100;
/** The debounce delay of the search box. Each search makes every node scan all of its clients. */
const TYPING_PAUSE_MS = 200;
const ORDERS: ReadonlySet<string | undefined> = new Set([
  "id",
  "messagesIn",
  "bytesIn",
  "messagesOut",
  "bytesOut",
]);
const FILTERS = { refused: "Refused", connected: "Connected", away: "Offline", left: "Closed" } as const;
const NONE = {
  refused: "No client was refused.",
  connected: "No client is connected.",
  away: "No client with a persistent session is offline.",
  left: "There are no closed connections.",
} as const;

function emptyText({ text, state }: Search): string {
  if (text !== "") return "No client id, user or address has this text.";
  return state === undefined ? "No client has connected yet." : NONE[state];
}

function useSettled(text: string): string {
  const [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}

export function ClientList({ route, identity }: ViewProps): VNode {
  const { text: typed, state } = searchOf(route.search);
  const text = useSettled(typed);
  const sort = ORDERS.has(route.sort) ? String(route.sort) : "lag";
  const [limit, setLimit] = useState(ROWS_FIRST);
  const { result, failure, refresh } = usePolled(
    // The text for an empty list stays with its result, because the search can change before the next one arrives.
    useCallback(
      async () => ({
        ...(await findClients({ text, state }, sort, limit)),
        empty: emptyText({ text, state }),
      }),
      [text, state, sort, limit],
    ),
  );
  const actions: Column<FoundClient> = {
    name: "Actions",
    cell: (client) =>
      client.state === "connected"
        ? mayDisconnect(client) && <Disconnect client={client} onDone={refresh} />
        : client.hasSession && <Forget client={client} onDone={refresh} />,
  };
  // Keeps the search text when the user sorts the client list. Each column heading is a link whose URL has
  // only the sort order, so this click handler adds the current search to that URL.
  const keepSearch = ({ target }: Event): void => {
    const link = (target as Element).closest<HTMLAnchorElement>("th a");
    if (link !== null) link.hash = hashOf("clients", { ...route, sort: routeOf(link.hash).sort });
  };
  const rows = result?.clients ?? [];
  return (
    <section class="client-list" aria-labelledby="clients" onClickCapture={keepSearch}>
      <div class="bar">
        <h2 id="clients">Clients</h2>
        {mayManage(identity) && <AddDevice isOpenNode={identity.open} />}
      </div>
      <SearchBar route={route} search={{ text: typed, state }} />
      {failure !== null && <p class="failure">{failure}</p>}
      {result !== null && <UnresponsiveNodes {...result} />}
      <Grid
        caption={
          result?.more
            ? `The first ${formatNumber(rows.length)} clients of all nodes`
            : "Clients of all nodes"
        }
        columns={columnsFor(mayManage(identity), [
          ...leadingColumns(route),
          ...STATISTICS_COLUMNS,
          ...CONNECTION_COLUMNS,
          actions,
        ])}
        rows={result?.clients}
        keyOf={keyOf}
        sorting={{ view: "clients", by: sort }}
        empty={result?.empty ?? ""}
      />
      {result !== null && rows.length === 0 && text.trim() !== "" && (
        <p>
          <a href={hashOf("clients", { ...route, client: text.trim() })}>
            Why is <bdi>{text.trim()}</bdi> not connecting?
          </a>
        </p>
      )}
      {result?.more && limit < ROWS_MAX && (
        <button type="button" onClick={() => setLimit(ROWS_MAX)}>
          Show up to {formatNumber(ROWS_MAX)}
        </button>
      )}
    </section>
  );
}

function SearchBar({ route, search }: { readonly route: Route; readonly search: Search }): VNode {
  const addressOf = (change: Partial<Search>): string =>
    hashOf("clients", { ...route, search: writeSearch({ ...search, ...change }) });
  return (
    <div class="client-search">
      <input
        type="search"
        aria-label="Search clients"
        placeholder="Client id, user or address"
        autocapitalize="off"
        spellcheck={false}
        maxLength={512}
        value={search.text}
        onInput={({ currentTarget }) => replaceHash(addressOf({ text: currentTarget.value }))}
      />
      <nav aria-label="States">
        {[undefined, ...STATES].map((state) => (
          <a
            key={state}
            href={addressOf({ state })}
            aria-current={state === search.state ? "true" : undefined}
          >
            {state === undefined ? "All" : FILTERS[state]}
          </a>
        ))}
      </nav>
    </div>
  );
}
