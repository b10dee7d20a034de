/**
 * The Work tab: the lists of consumers, shared subscriptions and delayed messages, or the page of one
 * consumer or shared subscription.
 */

import type { VNode } from "preact";
import { isGroup, REFUSED_QUEUE, REFUSED_TOPIC } from "../consumers/api.ts";
import { mayManage, mayMonitor, mayReadTopic } from "../permissions.ts";
import { hashOf } from "../route.ts";
import type { ViewProps } from "../view.ts";
import { ConsumerPage } from "./consumer-page.tsx";
import { Consumers, OwnConsumers } from "./consumers.tsx";
import { DelayedMessages } from "./delayed.tsx";
import { RefusedLetters } from "./failed-jobs.tsx";
import { GroupPage } from "./group-page.tsx";
import { Shares } from "./shares.tsx";

export function WorkView({ route: { consumer, search }, identity }: ViewProps): VNode {
  if (isGroup(consumer)) return <GroupPage key={consumer} name={consumer} identity={identity} />;
  if (consumer === REFUSED_QUEUE) return <RefusedLetters identity={identity} isAlone />;
  if (consumer !== "") return <ConsumerPage key={consumer} name={consumer} identity={identity} tab="work" />;
  return (
    <div class="stack">
      {mayMonitor(identity) && <Consumers identity={identity} />}
      {mayMonitor(identity) && <Shares />}
      {mayReadTopic(identity, REFUSED_TOPIC) && <RefusedLetters identity={identity} isAlone={false} />}
      <DelayedMessages key={search} filter={search} identity={identity} />
      {!mayMonitor(identity) && <OwnConsumers />}
      {mayManage(identity) && (
        <p class="hint">
          Alarm rules and notifications are on <a href={hashOf("alarms")}>their own tab</a>.
        </p>
      )}
    </div>
  );
}
