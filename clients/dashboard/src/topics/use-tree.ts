/**
 * A hook that loads the visible rows of the topic tree, one request at a time. It polls every second, and
 * immediately when different rows are needed.
 */

import { useEffect, useRef, useState } from "preact/hooks";
import type * as Api from "../../../js/src/wire.ts";
import { read } from "../api.ts";
import { useMarkOutdated } from "../outdated.ts";
import { type Failure, failureOf, untilVisible } from "../use-polled.ts";
import type { Folding } from "./folding.ts";

const EVERY_MS = 1_000;
/**
 * The minimum interval between requests for rows of the topic tree while the user scrolls or types a search.
 */
const PAUSE_MS = 30;
/**
 * The number of topics up to which the tree starts fully expanded, so that a small installation shows all of
 * its values.
 */
const UNFOLD_TOPICS = 200;

export type Preview = Api.Preview;

/** A row of GET /tree. */
export type TreeRow = Api.TreeRow;

type TreeResponse = Api.TreePage;

export interface TreeQuery {
  readonly search: string;
  readonly folding: Folding;
  readonly offset: number;
  readonly limit: number;
  /**
   * A topic or branch name. If it is set, the node returns the tree rows surrounding that name, instead of
   * those starting at `offset`.
   */
  readonly around: string | null;
}

export interface TreePage extends TreeResponse {
  readonly wanted: TreeQuery;
  /** The names of the rows that received a message since the previous poll. */
  readonly changed: ReadonlySet<string>;
}

function pathOf({ search, folding, offset, limit, around }: TreeQuery): string {
  const query = new URLSearchParams({ consistency: "local", limit: String(limit) });
  if (around === null) query.set("offset", String(offset));
  else query.set("around", around);
  // The topics that store the dashboard's own pins are listed only for a search that asks for them.
  if (!search.includes("$")) query.set("pins", "false");
  if (search !== "") query.set("search", search);
  else {
    query.set("unfold", String(UNFOLD_TOPICS));
    for (const name of folding.open) query.append("open", name);
    for (const name of folding.closed) query.append("closed", name);
  }
  return `tree?${query}`;
}

function changedRows(before: TreeResponse | null, { rows }: TreeResponse): ReadonlySet<string> {
  const published = new Map(before?.rows.map((row) => [row.name, row.published]));
  return new Set(
    rows.filter((row) => row.published > (published.get(row.name) ?? row.published)).map(({ name }) => name),
  );
}

export interface Tree {
  readonly page: TreePage | null;
  readonly failure: string | null;
}

/**
 * Polls the node for a range of rows of the dashboard's topic tree. `wanted` says which rows to fetch. Pass
 * `null` to stop polling.
 */
export function useTree(wanted: TreeQuery | null): Tree {
  const [{ page, failure }, setTree] = useState<{ page: TreePage | null; failure: Failure | null }>({
    page: null,
    failure: null,
  });
  useMarkOutdated(failure?.isAnswer === false ? failure.text : null);
  const latest = useRef(wanted);
  latest.current = wanted;
  const wake = useRef(() => {});
  const path = wanted === null ? null : pathOf(wanted);
  useEffect(() => wake.current(), [path]);
  useEffect(() => {
    const over = new AbortController();
    const look = async (asked: TreeQuery): Promise<void> => {
      try {
        const response = await read<TreeResponse>(pathOf(asked));
        setTree(({ page }) => ({
          page: { ...response, wanted: asked, changed: changedRows(page, response) },
          failure: null,
        }));
      } catch (error) {
        const failure = failureOf(error);
        if (failure !== null) setTree(({ page }) => ({ page, failure }));
      }
    };
    const poll = async (): Promise<void> => {
      for (await untilVisible(over.signal); !over.signal.aborted; await untilVisible(over.signal)) {
        const woken = new Promise<void>((resolve) => {
          wake.current = resolve;
        });
        const pause = sleep(PAUSE_MS);
        if (latest.current !== null) await look(latest.current);
        await Promise.all([pause, Promise.race([woken, sleep(EVERY_MS)])]);
      }
    };
    void poll();
    return () => over.abort();
  }, []);
  return { page, failure: failure?.text ?? null };
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
