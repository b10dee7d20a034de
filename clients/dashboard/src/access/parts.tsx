/** Shared parts of the Access page's tables: search, paging, and reporting and refreshing after a change. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { formatNumber } from "../../../../common/format.ts";
import { Grid, type GridProps } from "../grid.tsx";
import { useRunAction } from "../notice.tsx";
import { Prose } from "../prose.tsx";
import { refreshIdentity } from "../use-authentication.ts";
import { PAGE_ROWS } from "./api.ts";

/**
 * The polling interval for lists that the node does not paginate. The interval is long because a list may
 * have a row for each of 10,000 devices.
 */
export const WHOLE_LIST_MS = 30_000;

export interface Changes {
  /**
   * Runs a button's `task`, then reloads the table's data. The status line shows the text `done` on success,
   * and the error otherwise.
   */
  readonly act: (task: () => Promise<unknown>, done: string) => Promise<void>;
  /**
   * Shows the success text `done` in the status line, and reloads the table's data. Used by forms, which
   * display their own errors.
   */
  readonly notify: (done: string) => Promise<void>;
}

export function useChanges(refresh: () => void): Changes {
  const runAction = useRunAction();
  const act: Changes["act"] = async (task, done) => {
    await runAction(task, done);
    refresh();
    // Reload the current identity too, because the administrator may have changed their own user.
    refreshIdentity();
  };
  return { act, notify: (done) => act(async () => undefined, done) };
}

export function Search({
  label,
  onSearch,
}: {
  readonly label: string;
  readonly onSearch: (text: string) => void;
}): VNode {
  return (
    <label>
      {label}
      <input
        type="search"
        autocapitalize="none"
        onInput={({ currentTarget }) => onSearch(currentTarget.value.trim())}
      />
    </label>
  );
}

/** Returns whether any of `texts` contains `search`, ignoring case. */
export function isFound(search: string, ...texts: readonly string[]): boolean {
  return texts.some((text) => text.toLowerCase().includes(search.toLowerCase()));
}

export function Tags({ names, none }: { readonly names: readonly string[]; readonly none: string }): VNode {
  if (names.length === 0) return <>{none}</>;
  return (
    <span class="tags">
      {names.map((name) => (
        <code key={name}>
          <Prose text={name} />
        </code>
      ))}
    </span>
  );
}

interface PagerProps {
  /** The zero-based index of the current page. */
  readonly page: number;
  readonly hasNext: boolean;
  readonly onTurn: (page: number) => void;
}

export function Pager({ page, hasNext, onTurn }: PagerProps): VNode | null {
  if (page === 0 && !hasNext) return null;
  return (
    <div class="pager">
      <button type="button" disabled={page === 0} onClick={() => onTurn(page - 1)}>
        Previous
      </button>
      <span>Page {formatNumber(page + 1)}</span>
      <button type="button" disabled={!hasNext} onClick={() => onTurn(page + 1)}>
        Next
      </button>
    </div>
  );
}

export function PagedGrid<Row>({ rows, caption, ...grid }: GridProps<Row>): VNode {
  const [asked, setPage] = useState(0);
  const last = Math.max(0, Math.ceil((rows?.length ?? 0) / PAGE_ROWS) - 1);
  const page = Math.min(asked, last);
  return (
    <>
      <Grid
        {...grid}
        caption={rows === undefined ? caption : `${caption} (${formatNumber(rows.length)})`}
        rows={rows?.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS)}
      />
      <Pager page={page} hasNext={page < last} onTurn={setPage} />
    </>
  );
}
