/** The list of MQTT shared subscriptions, with their order, workers, backlog and drops. */
import type { VNode } from "preact";
import { formatNumber } from "../../../../common/format.ts";
import { dropCauseTexts } from "../../../../src/base/texts/shared-subscriptions.ts";
import type { Share, ShareGroup, ShareSettings } from "../../../js/src/wire.ts";
import { work } from "../consumers/api.ts";
import { usePaged } from "../consumers/parts.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { hashOf } from "../route.ts";

/** One group of a share name. A row without a group stands for a name's unlisted groups, or says that it has none. */
interface Row {
  readonly share: Share;
  readonly group?: ShareGroup;
}

const nameOf = ({ share, group }: Row): string => `$share/${share.name}/${group?.filter ?? "…"}`;

export function orderText({ order, levels }: ShareSettings): string {
  if (order === "none") return "none";
  return levels === null ? "by topic" : `by ${levels} level${levels === 1 ? "" : "s"}`;
}

function workersOf({ share: { unlistedGroups }, group }: Row): string {
  if (group === undefined)
    return unlistedGroups === 0 ? "none" : `groups not shown: ${formatNumber(unlistedGroups)}`;
  const { connected, offline } = group;
  return `${formatNumber(connected)} connected${offline > 0 ? `, ${formatNumber(offline)} offline` : ""}`;
}

export function backlogText({ backlog, backlogExact }: ShareGroup): string {
  return `${backlogExact === false ? "~" : ""}${formatNumber(backlog)}`;
}

function stateOf({ ended, connected, failing, withheld }: ShareGroup): readonly [word: string, tone: string] {
  if (ended) return ["ended", "warning"];
  if (failing > 0) return ["failing", "failure"];
  if (withheld > 0) return ["unauthorized", "failure"];
  return connected === 0 ? ["no worker", "warning"] : ["active", "alive"];
}

export function GroupState({ group }: { readonly group: ShareGroup }): VNode {
  const [word, tone] = stateOf(group);
  return <span class={`badge ${tone}`}>{word}</span>;
}

/** A number that is highlighted unless it is 0. */
function Trouble({ count, title }: { readonly count: number; readonly title?: string }): VNode {
  return (
    <span class={count > 0 ? "failure" : undefined} title={title}>
      {formatNumber(count)}
    </span>
  );
}

const COLUMNS: readonly Column<Row>[] = [
  {
    name: "Subscription",
    cell: (row) => (
      <Name text={nameOf(row)} {...(row.group && { href: hashOf("work", { consumer: nameOf(row) }) })} />
    ),
  },
  { name: "State", cell: ({ group }) => (group ? <GroupState group={group} /> : "-") },
  { name: "Order", cell: ({ share }) => orderText(share) },
  { name: "Workers", cell: workersOf },
  { name: "Backlog", isNumber: true, cell: ({ group }) => (group ? backlogText(group) : "-") },
  { name: "In flight", isNumber: true, cell: ({ group }) => (group ? formatNumber(group.inFlight) : "-") },
  { name: "Dead", isNumber: true, cell: ({ group }) => (group ? <Trouble count={group.dead} /> : "-") },
  {
    name: "Dropped",
    isNumber: true,
    cell: ({ group }) =>
      group?.drops ? (
        <Trouble count={group.drops.total} title={dropCauseTexts(group.drops).join(", ")} />
      ) : (
        "-"
      ),
  },
];

function rowsOf(share: Share): Row[] {
  const rows = share.groups.map((group) => ({ share, group }));
  return rows.length > 0 && share.unlistedGroups === 0 ? rows : [...rows, { share }];
}

/** Renders nothing while the cluster has no shared subscriptions. */
export function Shares(): VNode | null {
  const { result, failure, isFirst, pager } = usePaged(work.shares);
  const shares = result?.rows ?? [];
  if (failure === null && isFirst && shares.length === 0) return null;
  return (
    <section class="card shares" aria-labelledby="shares">
      <div class="bar">
        <h2 id="shares">Shared subscriptions</h2>
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      <Grid
        caption="Shared subscriptions"
        columns={COLUMNS}
        rows={result?.rows.flatMap(rowsOf)}
        keyOf={({ share, group }) => `${share.name}/${group?.filter ?? ""}`}
        empty="There are no more shared subscriptions."
      />
      {shares
        .flatMap(({ warnings }) => warnings)
        .map((warning) => (
          <p key={warning} class="warning">
            {warning}
          </p>
        ))}
      {pager}
    </section>
  );
}
