/** The table of pending delayed messages and schedules, ordered by due time. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { formatBytes, formatNumber, quoted } from "../../../../common/format.ts";
import { ConfirmButton } from "../confirm-button.tsx";
import { type Delayed, work } from "../consumers/api.ts";
import { FirstCommands, spanOf, usePaged } from "../consumers/parts.tsx";
import { type Column, columnsFor, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { useRunAction } from "../notice.tsx";
import { mayWriteTopic, topicToWrite } from "../permissions.ts";
import { hashOf } from "../route.ts";
import { LookUp } from "./look-up.tsx";

/**
 * Describes a schedule's interval or cron expression. Returns `null` for a message that is published only
 * once.
 */
function ruleOf({ every, cron, zone }: Delayed): string | null {
  if (every !== undefined) return `every ${every}`;
  return cron === undefined ? null : `${cron} (${zone})`;
}

function dueOf({ due, stopped }: Delayed): string {
  if (stopped !== undefined)
    return stopped === "not_authorized" ? "stopped: no permission" : "stopped: no topic";
  return due > Date.now() ? `in ${spanOf(due - Date.now())}` : "now";
}

const COLUMNS: readonly Column<Delayed>[] = [
  { name: "Topic", cell: ({ topic }) => <Name text={topic} href={hashOf("topics", { topic })} /> },
  { name: "Due", cell: dueOf },
  {
    name: "At",
    cell: ({ due }) => new Date(due).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" }),
  },
  { name: "Repeats", cell: (row) => <Name text={ruleOf(row) ?? "-"} /> },
  { name: "Key", cell: ({ key }) => <Name text={key} /> },
  { name: "User", cell: ({ user }) => <Name text={user || "-"} /> },
  {
    name: "Size",
    isNumber: true,
    cell: ({ count, bytes }) =>
      `${count === 1 ? "" : `${formatNumber(count)} messages, `}${formatBytes(bytes)}`,
  },
];

interface DelayedProps {
  /** The topic or filter whose delayed messages are listed, or "" for all topics. */
  readonly filter: string;
  readonly identity: Identity;
}

export function DelayedMessages({ filter, identity }: DelayedProps): VNode {
  const runAction = useRunAction();
  const { result, failure, refresh, isFirst, pager } = usePaged(
    useCallback((cursor: string) => work.delayed(filter, cursor), [filter]),
  );
  const actions: Column<Delayed> = {
    name: "Actions",
    cell: (row) => {
      const [what, outcome] =
        ruleOf(row) === null
          ? ["message", "It will never be published."]
          : ["schedule", "It will not be published again."];
      return (
        mayWriteTopic(identity, row.topic) && (
          <ConfirmButton
            label="Cancel"
            confirmLabel={`Cancel the ${what}`}
            dismissLabel="Keep it"
            question={`Cancel the ${what} to ${row.topic} with the key ${row.key}? ${outcome}`}
            onConfirm={() =>
              runAction(() => work.cancel(row), `cancelled the ${what} to ${row.topic}`).then(refresh)
            }
          />
        )
      );
    },
  };
  const writable = topicToWrite(identity);
  const hasNone = filter === "" && isFirst && result?.rows.length === 0;
  return (
    <section class="card" aria-labelledby="delayed">
      <div class="bar">
        <h2 id="delayed">Delayed messages</h2>
        {!hasNone && (
          <LookUp
            label="Topic or filter"
            action="Find"
            initial={filter}
            hashFor={(search) => hashOf("work", { search })}
          />
        )}
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      {result === null ? null : hasNone ? (
        <>
          <p class="hint">
            No message is waiting. A delayed message is stored now and published when it is due.
          </p>
          {writable !== undefined && (
            <FirstCommands
              commands={{ "Publish in ten minutes": `pub ${quoted(writable)} hello --delay 10m` }}
              user={identity.user}
            />
          )}
        </>
      ) : (
        <Grid
          caption="Delayed messages"
          columns={columnsFor(writable !== undefined, [...COLUMNS, actions])}
          rows={result.rows}
          keyOf={({ topic, key, user }) => JSON.stringify([topic, key, user])}
          empty={
            isFirst
              ? "No waiting message matches. A filter such as lamp/# finds all topics below lamp."
              : "No more messages are waiting."
          }
        />
      )}
      {pager}
    </section>
  );
}
