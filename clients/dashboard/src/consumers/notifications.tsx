/** The list of notifications (webhooks that send alarms), and their status for one alarm rule. */
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { PLAIN_WEBHOOK, PRESETS } from "../../../../src/base/texts/notification-presets.ts";
import { Dialog } from "../dialog.tsx";
import { type Column, Grid } from "../grid.tsx";
import { Name } from "../name.tsx";
import { Prose } from "../prose.tsx";
import { hashOf } from "../route.ts";
import { type Polled, usePolled } from "../use-polled.ts";
import { type Consumer, work } from "./api.ts";
import { ALL_ALARMS, coverageOf, isFailing, isNotification, type RuleScope } from "./coverage.ts";
import { filtersText, State } from "./parts.tsx";
import { AddWebhook, WebhookActions } from "./webhook-buttons.tsx";

const POLL_INTERVAL_MS = 5_000;

type NotificationList = Polled<readonly Consumer[]>;

const load = async (): Promise<readonly Consumer[]> => (await work.allConsumers()).filter(isNotification);

/** Tells every list of notifications to reload, because a dialog's list can be open above the Alarms tab's. */
const changes = new EventTarget();
const refreshAll = (): void => void changes.dispatchEvent(new Event("change"));

function useNotifications(): NotificationList {
  const list = usePolled(load, POLL_INTERVAL_MS);
  useEffect(() => {
    changes.addEventListener("change", list.refresh);
    return () => changes.removeEventListener("change", list.refresh);
  }, [list.refresh]);
  return { ...list, refresh: refreshAll };
}

function AddNotification({ result, refresh }: NotificationList): VNode {
  const taken = new Set(result?.map((webhook) => webhook.name));
  let name = "phone";
  for (let count = 2; taken.has(name); count += 1) name = `phone-${count}`;
  const initial = { name, preset: "ntfy", filters: [ALL_ALARMS] } as const;
  return <AddWebhook label="Add a notification" initial={initial} onAdded={refresh} />;
}

const COLUMNS: readonly Column<Consumer>[] = [
  { name: "Name", cell: ({ name }) => <Name text={name} href={hashOf("alarms", { consumer: name })} /> },
  {
    name: "State",
    cell: (webhook) =>
      webhook.state === "active" && isFailing(webhook) ? (
        <span class="badge failure">failing</span>
      ) : (
        <State consumer={webhook} />
      ),
  },
  { name: "Service", cell: ({ preset }) => ((preset && PRESETS[preset]) ?? PLAIN_WEBHOOK).label },
  {
    name: "Sends",
    cell: ({ filters }) => (
      <Name text={filtersText(filters.map((one) => (one === ALL_ALARMS ? "all alarms" : one)))} />
    ),
  },
];

export function Notifications(): VNode {
  const list = useNotifications();
  const { result, failure, refresh } = list;
  const actions: Column<Consumer> = {
    name: "Actions",
    cell: (webhook) => <WebhookActions consumer={webhook} onChanged={refresh} onRemoved={refresh} />,
  };
  return (
    <section class="card notifications" aria-labelledby="notifications">
      <div class="bar">
        <h2 id="notifications">Notifications</h2>
        <AddNotification {...list} />
      </div>
      {failure !== null && <p class="failure">{failure}</p>}
      {result === null ? null : result.length === 0 ? (
        <p class="hint">
          Alarms are not sent to anyone yet. Send them to ntfy, Slack, Discord, Telegram or a webhook.
        </p>
      ) : (
        <Grid
          caption="Notifications"
          columns={[...COLUMNS, actions]}
          rows={result}
          keyOf={({ name }) => name}
          empty=""
        />
      )}
    </section>
  );
}

/** The dialog for a saved alarm rule. It says who will be notified, and offers to add a notification. */
export function SavedRule({
  rule,
  onClose,
}: {
  readonly rule: RuleScope;
  readonly onClose: () => void;
}): VNode {
  const list = useNotifications();
  const coverage = list.result && coverageOf(rule, list.result);
  const unknown = list.failure === null ? "…" : `The notifications could not be checked: ${list.failure}`;
  return (
    <Dialog title={`Saved the rule ${rule.name}`} onClose={onClose}>
      {(close) => (
        <>
          <p role="status" class={coverage?.isCovered ? undefined : "warning"}>
            <Prose text={coverage?.text ?? unknown} />
          </p>
          <p class="hint">Raised alarms appear on the home page.</p>
          <div class="row">
            <AddNotification {...list} />
            <button type="button" onClick={close}>
              Done
            </button>
            {Boolean(list.result?.length) && (
              <a href={hashOf("alarms")} onClick={close}>
                All notifications
              </a>
            )}
          </div>
        </>
      )}
    </Dialog>
  );
}
