/** The Retention tab: the history's size, the rules and the node's default. A link from a topic adds that topic's retention. */
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { historyText } from "../../../history-text.ts";
import type { RetentionReason, RetentionRules as Rules } from "../../../js/src/wire.ts";
import { read } from "../api.ts";
import { Name } from "../name.tsx";
import { mayManage } from "../permissions.ts";
import { RetentionLine } from "../retention.tsx";
import { hashOf } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import type { ViewProps } from "../view.ts";
import { RetentionRules } from "./retention-rules.tsx";
import { RuleButton } from "./rule-dialog.tsx";

const POLL_INTERVAL_MS = 5_000;

interface Listing extends Rules {
  /** The retention of the selected topic, or `null` if no topic or a filter is selected. */
  readonly reason: RetentionReason | null;
}

async function load(topic: string): Promise<Listing> {
  const query = new URLSearchParams({ topic, consistency: "local" });
  const [rules, reason] = await Promise.all([
    read<Rules>("retention?consistency=local"),
    topic === "" || /[+#]/.test(topic) ? null : read<RetentionReason>(`retention/why?${query}`),
  ]);
  return { ...rules, reason };
}

export function RetentionView({ route: { topic }, identity }: ViewProps): VNode {
  const look = useCallback(() => load(topic), [topic]);
  const { result, failure, refresh } = usePolled(look, POLL_INTERVAL_MS);
  const mayAct = mayManage(identity);
  const hasRule = result?.rules.some(({ filter }) => filter === topic);
  return (
    <div class="stack">
      {failure !== null && <p class="failure">{failure}</p>}
      {result !== null && topic !== "" && (
        <section class="card" aria-labelledby="selected-topic">
          <div class="bar">
            <h2 id="selected-topic">
              <Name text={topic} href={hashOf("topics", { topic })} />
            </h2>
            {mayAct && (
              <RuleButton
                action={hasRule ? "Edit" : "Add"}
                label="Change"
                filter={topic}
                onChanged={refresh}
              />
            )}
          </div>
          {result.reason !== null && <RetentionLine {...result.reason} />}
          {result.reason?.ageFrom === "topic" && (
            <p class="warning">
              The topic's own age takes precedence over a rule. To change it, press Retention on the topic's
              page.
            </p>
          )}
        </section>
      )}
      {result?.history && (
        <section class="card" aria-labelledby="history-size">
          <h2 id="history-size">History on this node</h2>
          <p class="history-size">{historyText(result.history)}</p>
        </section>
      )}
      {result !== null && (
        <RetentionRules rules={result.rules} defaults={result.defaults} mayAct={mayAct} onChanged={refresh} />
      )}
    </div>
  );
}
