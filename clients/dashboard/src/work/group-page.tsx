/** The detail page of a shared subscription. It is laid out like a consumer's, and has the same lists of jobs. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { formatNumber, formatSpan } from "../../../../common/format.ts";
import { dropCauseTexts, endCauseText } from "../../../../src/base/texts/shared-subscriptions.ts";
import type { ShareWorker } from "../../../js/src/wire.ts";
import { Fact } from "../cluster.tsx";
import { ConfirmButton } from "../confirm-button.tsx";
import { type Group, work } from "../consumers/api.ts";
import { ago } from "../consumers/parts.tsx";
import { FormButton } from "../dialog.tsx";
import { assertConfirmed, Field, type Values } from "../form.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { useRunAction } from "../notice.tsx";
import { mayManage } from "../permissions.ts";
import { Prose } from "../prose.tsx";
import { countRemovals, lossText } from "../removals.ts";
import { hashOf, TITLES } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import { DeadLetters, FailingJobs } from "./failed-jobs.tsx";
import { SettingsList } from "./settings.tsx";
import { backlogText, GroupState, orderText } from "./shares.tsx";

export function GroupPage({ name, identity }: { readonly name: string; readonly identity: Identity }): VNode {
  const {
    result: group,
    failure,
    refresh,
  } = usePolled(
    useCallback(() => work.group(name), [name]),
    1_000,
  );
  const mayAct = mayManage(identity);
  return (
    <div class="stack">
      <section class="consumer" aria-labelledby="consumer">
        <div class="bar">
          <div class="consumer-title">
            <a href={hashOf("work")}>{TITLES.work}</a>
            <span aria-hidden="true">/</span>
            <h2 id="consumer">
              <Prose text={name} />
            </h2>
            {group !== null && <GroupState group={group} />}
          </div>
          {group !== null && mayAct && <Actions group={group} onChanged={refresh} />}
        </div>
        {failure !== null && <p class="failure">{failure}</p>}
        {group !== null && <Progress group={group} />}
      </section>
      {group !== null && (
        <div class="consumer-parts">
          <div class="stack">
            {mayAct && <FailingJobs consumer={group} onChanged={refresh} />}
            <DeadLetters consumer={group} identity={identity} onChanged={refresh} />
          </div>
          <div class="stack">
            <Workers group={group} />
            <Settings group={group} />
          </div>
        </div>
      )}
    </div>
  );
}

function removalQuestion({ name, ended, connected, offline }: Group): string {
  if (ended !== null)
    return `Remove ${name}? Its counts are forgotten, and its dead letters cannot be redriven.`;
  return connected + offline > 0
    ? `Remove ${name}? It goes on while it has workers, and any reader may be one. It ends with the last.`
    : `Remove ${name}? It stops collecting messages.`;
}

function Actions({ group, onChanged }: { readonly group: Group; readonly onChanged: () => void }): VNode {
  const runAction = useRunAction();
  const { name, permanent, ended } = group;
  const keep = (): Promise<void> =>
    runAction(() => work.changeGroup(name, {}), `${name} now lasts without workers`).then(onChanged);
  const seek = async (value: Values): Promise<void> => {
    const place = value("place").trim();
    assertConfirmed(value, place, [lossText(await countRemovals({ group: name, seek: place }))]);
    await work.changeGroup(name, { seek: place });
    await runAction(async () => onChanged(), `moved ${name} to ${place}`);
  };
  const remove = async (): Promise<void> => {
    if (await runAction(() => work.removeGroup(name), `removed ${name}`)) location.replace(hashOf("work"));
  };
  return (
    <div class="line">
      {!permanent && (
        <button type="button" onClick={keep}>
          Make permanent
        </button>
      )}
      <FormButton label="Seek" title="Seek to replay or skip messages" action="Seek" onSubmit={seek}>
        <Field
          label="Continue at"
          name="place"
          required
          placeholder="1d"
          hint="A time such as 1d (ago) or 2030-01-31T18:00:00Z, an event id, earliest, or latest to skip the backlog. The group then lasts until it is removed."
        />
      </FormButton>
      {(permanent || ended !== null) && (
        <ConfirmButton
          label="Remove"
          question={removalQuestion(group)}
          removing={{ group: name }}
          onConfirm={remove}
        />
      )}
    </div>
  );
}

/** Returns a short explanation of the group's state and its effect on message delivery. */
function summaryOf({ ended, connected, offline, withheld, failing, inFlight, backlog }: Group): string {
  if (ended !== null)
    return `This group ended ${ago(ended.at)}, because ${endCauseText(ended.reason)}. It collects no messages until a worker subscribes, or it is made permanent.`;
  if (connected === 0)
    return `${offline > 0 ? "All its workers are offline" : "It has no workers"}. Its messages wait for one.`;
  if (failing > 0)
    return "Workers have disconnected at some messages, which are now sent one at a time. One that keeps failing while others succeed becomes a dead letter.";
  if (withheld > 0)
    return "No connected worker may read some of its messages. They wait for a grant, for the removal of a deny rule, or for a named worker.";
  return inFlight + backlog > 0 ? "Workers have messages in hand." : "Workers are waiting for messages.";
}

function Progress({ group }: { readonly group: Group }): VNode {
  const { withheld, inFlight, failing, dead, drops } = group;
  return (
    <>
      <p class="hint">{summaryOf(group)}</p>
      <dl class="facts">
        <Fact name="Backlog" value={backlogText(group)} />
        {withheld > 0 && <Fact name="Waiting for a permission" value={formatNumber(withheld)} />}
        <Fact name="In flight" value={formatNumber(inFlight)} />
        <Fact name="Failing" value={formatNumber(failing)} />
        <Fact name="Dead letters" value={formatNumber(dead)} />
        <Fact name="Dropped" value={formatNumber(drops.total)} />
      </dl>
      {drops.total > 0 && (
        <p class="consumer-error">
          <small>Why messages were dropped</small>
          {dropCauseTexts(drops).join(", ")}
        </p>
      )}
    </>
  );
}

const READS = { all: "connected", some: "may read some topics", none: "may read no topic" } as const;

const WORKER_COLUMNS: readonly Column<ShareWorker>[] = [
  {
    name: "Client",
    cell: ({ clientId }) => <Name text={clientId} href={hashOf("clients", { client: clientId })} />,
  },
  { name: "State", cell: ({ mayRead }) => (mayRead === null ? "offline" : READS[mayRead]) },
  { name: "QoS", isNumber: true, cell: ({ qos }) => String(qos) },
  { name: "In flight", isNumber: true, cell: ({ inFlight }) => formatNumber(inFlight) },
];

function Workers({ group: { workers, connected, offline } }: { readonly group: Group }): VNode {
  const unlisted = connected + offline - workers.length;
  return (
    <section class="card" aria-labelledby="workers">
      <h2 id="workers">Workers</h2>
      <Grid
        caption="Workers"
        columns={WORKER_COLUMNS}
        rows={workers}
        keyOf={({ clientId }) => clientId}
        empty="No client is subscribed."
      />
      {unlisted > 0 && <p class="hint">There are {formatNumber(unlisted)} more.</p>}
    </section>
  );
}

function Settings({ group }: { readonly group: Group }): VNode {
  const { filter, namedWorkers, timeoutSeconds, permanent, deadTopic } = group;
  const rows = {
    Kind: "MQTT shared subscription",
    Topics: [filter],
    Order: orderText(group),
    Workers: namedWorkers.length > 0 ? namedWorkers : "any client that may read the topics",
    "Worker timeout": timeoutSeconds ? formatSpan(1_000 * timeoutSeconds) : "none",
    Lasts: permanent ? "until it is removed" : "until its last worker's session ends",
    "Dead letters": [deadTopic],
  };
  return (
    <SettingsList rows={rows}>
      An administrator can change the order, the workers and the timeout with <code>jangada share set</code>.
    </SettingsList>
  );
}
