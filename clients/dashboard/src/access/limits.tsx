/** The tables of user and group limits, and of each user's resource usage on this node. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { formatBytes, formatNumber } from "../../../../common/format.ts";
import { ConfirmButton } from "../confirm-button.tsx";
import { FormButton } from "../dialog.tsx";
import { Field, type Values } from "../form.tsx";
import type { Column } from "../grid.tsx";
import { Name } from "../name.tsx";
import { type Polled, usePolled } from "../use-polled.ts";
import { access, type LimitName, type Limits, type LimitsTo, type Usage } from "./api.ts";
import { isFound, PagedGrid, Search, useChanges, WHOLE_LIST_MS } from "./parts.tsx";
import { Warnings } from "./rule-parts.tsx";

const LIMITS: readonly (readonly [name: LimitName, label: string, show: (value: number) => string])[] = [
  ["connections", "Connections", formatNumber],
  ["subscriptions", "Subscriptions", formatNumber],
  ["publishesPerSecond", "Publishes a second", formatNumber],
  ["bytesPerSecond", "Bytes a second", formatBytes],
];

const NONE: Limits = Object.fromEntries(LIMITS.map(([name]) => [name, 0]));

/** Returns the limits entered in the form, skipping empty fields. */
function limitsIn(value: Values): Limits {
  return Object.fromEntries(
    LIMITS.filter(([name]) => value(name) !== "").map(([name]) => [name, Number(value(name))]),
  );
}

function Amounts({ limits }: { readonly limits: Limits }): VNode {
  return (
    <div class="pairs">
      {LIMITS.map(([name, label]) => (
        <Field key={name} label={label} name={name} type="number" defaultValue={String(limits[name] || "")} />
      ))}
    </div>
  );
}

export function UserLimits(): VNode {
  const [search, setSearch] = useState("");
  const { result, failure, refresh } = usePolled(access.limits, WHOLE_LIST_MS);
  const usage = usePolled(access.usage, 5_000);
  const [warnings, setWarnings] = useState<readonly string[]>([]);
  const { act, notify } = useChanges(() => {
    refresh();
    usage.refresh();
  });
  const set = async (to: string, limits: Limits): Promise<void> => {
    if (Object.keys(limits).length === 0) throw new Error("fill in at least one limit");
    setWarnings((await access.limit(to, limits)).warnings ?? []);
    await notify(`set the limits of ${to}`);
  };
  const actions = ({ to, ...limits }: LimitsTo): VNode => (
    <div class="line">
      <FormButton
        label="Change"
        title={`Change the limits of ${to}`}
        action="Save"
        onSubmit={(value) => set(to, { ...NONE, ...limitsIn(value) })}
      >
        <p class="hint">An empty field sets no limit.</p>
        <Amounts limits={limits} />
      </FormButton>
      <ConfirmButton
        label="Remove"
        question={`Remove the limits of ${to}?`}
        onConfirm={() => act(() => access.limit(to, NONE), `removed the limits of ${to}`)}
      />
    </div>
  );
  const columns: readonly Column<LimitsTo>[] = [
    { name: "To", cell: ({ to }) => <Name text={to} /> },
    ...LIMITS.map(([name, label, show]) => ({
      name: label,
      isNumber: true,
      cell: (limits: Limits) => (limits[name] ? show(limits[name]) : "-"),
    })),
    { name: "Actions", cell: actions },
  ];
  return (
    <>
      <div class="row tools">
        <Search label="Find a user or group" onSearch={setSearch} />
        <FormButton
          label="New limits"
          action="Save"
          onSubmit={(value) => set(value("to").trim(), limitsIn(value))}
        >
          <Field
            label="User or group"
            name="to"
            required
            hint="The limits of a group hold for each of its users."
          />
          <Amounts limits={NONE} />
        </FormButton>
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      <Warnings warnings={warnings} />
      <PagedGrid
        key={search}
        caption="Limits for each user on each node"
        columns={columns}
        rows={result?.limits.filter(({ to }) => isFound(search, to))}
        keyOf={({ to }) => to}
        empty="No limit was found."
      />
      <UsageHere {...usage} search={search} />
    </>
  );
}

function formatUsage(used: number, limit = 0): VNode | string {
  if (limit === 0) return formatNumber(used);
  return (
    <span class={used >= limit ? "failure" : undefined}>
      {formatNumber(used)} of {formatNumber(limit)}
    </span>
  );
}

const USAGE_COLUMNS: readonly Column<Usage>[] = [
  { name: "User", cell: ({ user }) => <Name text={user || "(anonymous)"} /> },
  {
    name: "Connections",
    isNumber: true,
    cell: ({ connections, limits }) => formatUsage(connections, limits.connections),
  },
  {
    name: "Subscriptions",
    isNumber: true,
    cell: ({ subscriptions, limits }) => formatUsage(subscriptions, limits.subscriptions),
  },
  { name: "Throttled", isNumber: true, cell: ({ slowed }) => formatNumber(slowed) },
  { name: "Refused", isNumber: true, cell: ({ refused }) => formatNumber(refused) },
];

function UsageHere({
  search,
  result,
  failure,
}: { readonly search: string } & Polled<{ users: readonly Usage[] }>): VNode {
  const rows = result?.users
    .filter(({ user }) => isFound(search, user))
    .sort(
      (one, other) =>
        other.refused - one.refused || other.slowed - one.slowed || other.connections - one.connections,
    );
  return (
    <>
      {failure !== null && <p class="failure">{failure}</p>}
      <PagedGrid
        key={search}
        caption="Usage of this node, the most refused first"
        columns={USAGE_COLUMNS}
        rows={rows}
        keyOf={({ user }) => user}
        empty="No user was found on this node."
      />
    </>
  );
}
