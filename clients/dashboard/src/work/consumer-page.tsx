/** The detail page of a consumer, webhook or bridge, with its status, failed jobs and settings. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { formatNumber } from "../../../../common/format.ts";
import { Fact } from "../cluster.tsx";
import { type Consumer, work } from "../consumers/api.ts";
import { type ActionProps, ago, errorText, kindOf, PauseButton, State, spanOf } from "../consumers/parts.tsx";
import { WebhookActions } from "../consumers/webhook-buttons.tsx";
import { mayManage } from "../permissions.ts";
import { Prose } from "../prose.tsx";
import { hashOf, TITLES, type View } from "../route.ts";
import { usePolled } from "../use-polled.ts";
import { DeadLetters, FailingJobs } from "./failed-jobs.tsx";
import { Settings } from "./settings.tsx";

export function ConsumerPage({
  name,
  identity,
  tab,
}: {
  readonly name: string;
  readonly identity: Identity;
  /** The tab that lists the consumer, to which the page leads back. */
  readonly tab: View;
}): VNode {
  const {
    result: consumer,
    failure,
    refresh,
  } = usePolled(
    useCallback(() => work.consumer(name), [name]),
    1_000,
  );
  const mayAct = mayManage(identity);
  return (
    <div class="stack">
      <section class="consumer" aria-labelledby="consumer">
        <div class="bar">
          <div class="consumer-title">
            <a href={hashOf(tab)}>{TITLES[tab]}</a>
            <span aria-hidden="true">/</span>
            <h2 id="consumer">
              <Prose text={name} />
            </h2>
            {consumer !== null && <State consumer={consumer} />}
          </div>
          {consumer !== null && mayAct && <Actions tab={tab} consumer={consumer} onChanged={refresh} />}
        </div>
        {failure !== null && <p class="failure">{failure}</p>}
        {consumer !== null && <Progress consumer={consumer} />}
      </section>
      {consumer !== null && (
        <div class="consumer-parts">
          <div class="stack">
            {mayAct && <FailingJobs consumer={consumer} onChanged={refresh} />}
            <DeadLetters consumer={consumer} identity={identity} onChanged={refresh} />
          </div>
          <Settings consumer={consumer} />
        </div>
      )}
    </div>
  );
}

function Actions({ tab, ...props }: ActionProps & { readonly tab: View }): VNode {
  if (kindOf(props.consumer) !== "webhook") return <PauseButton {...props} />;
  return <WebhookActions {...props} onRemoved={() => location.replace(hashOf(tab))} />;
}

/** Returns a short explanation of the consumer's state and its effect on message delivery. */
function summaryOf(consumer: Consumer): string {
  const { state, link, node, waitingPulls, open, lag } = consumer;
  if (state === "paused") return `This ${kindOf(consumer)} is paused. Its messages wait until it is resumed.`;
  if (state === "unauthorized")
    return `Its user ${consumer.as} has no permission for any of its topics. Its messages wait for a grant, or for the removal of a deny rule.`;
  if (link !== undefined) {
    const time = link.since === null ? "" : ` for ${spanOf(Date.now() - link.since)}`;
    return link.connected
      ? `Node ${node} has been connected to the other broker over MQTT ${link.protocol}${time}.`
      : `This bridge has had no link to the other broker${time}. It keeps trying, and its messages wait.`;
  }
  if (state === "down") return "The endpoint is down. The cluster keeps trying, and the messages wait.";
  if (consumer.to !== null)
    return `${node === null ? "The leader" : `Node ${node}`} posts each message to the endpoint.`;
  if (waitingPulls > 0)
    return `Workers are waiting for jobs, with ${formatNumber(waitingPulls)} open ${waitingPulls === 1 ? "pull" : "pulls"}.`;
  if (open > 0) return "Workers have jobs in hand.";
  return lag > 0 || consumer.withheld !== undefined
    ? "Messages are waiting, and no worker is pulling at the moment."
    : "Nothing is waiting, and no worker is pulling at the moment.";
}

function Progress({ consumer }: { readonly consumer: Consumer }): VNode {
  const {
    lag,
    lagExact,
    withheld = 0,
    open,
    done,
    retried,
    dead,
    lost,
    skipped,
    link,
    received = 0,
    refused = 0,
    lastError,
  } = consumer;
  return (
    <>
      <p class="hint">{summaryOf(consumer)}</p>
      <dl class="facts">
        <Fact name="Lag" value={`${lagExact ? "" : "~"}${formatNumber(lag)}`} />
        {withheld > 0 && <Fact name="Waiting for a permission" value={formatNumber(withheld)} />}
        <Fact name={consumer.to === null ? "Open jobs" : "Being sent"} value={formatNumber(open)} />
        <Fact name={link === undefined ? "Done" : "Sent"} value={formatNumber(done)} />
        {link !== undefined && <Fact name="Received" value={formatNumber(received)} />}
        {link !== undefined && <Fact name="Refused here" value={formatNumber(refused)} />}
        {/* The node does not count the retries of an outage here, so the figure would be too low. */}
        {consumer.state !== "down" && <Fact name="Retried" value={formatNumber(retried)} />}
        <Fact name="Dead letters" value={formatNumber(dead)} />
        {lost > 0 && <Fact name="Lost to retention" value={formatNumber(lost)} />}
        {skipped > 0 && <Fact name="Skipped" value={formatNumber(skipped)} />}
      </dl>
      {lastError !== null && (
        <p class="consumer-error">
          <small>Last error, {ago(lastError.at)}</small>
          <bdi>
            <Prose text={errorText(lastError.message)} />
          </bdi>
        </p>
      )}
    </>
  );
}
