/** The Alarms tab: the raised alarms, the alarm rules and the notifications, or the page of one notification. */
import type { VNode } from "preact";
import { RaisedAlarms } from "../board/raised-alarms.tsx";
import { Notifications } from "../consumers/notifications.tsx";
import type { ViewProps } from "../view.ts";
import { ConsumerPage } from "../work/consumer-page.tsx";
import { AlarmRules } from "./alarm-rules.tsx";

export function AlarmsView({ route: { consumer }, identity }: ViewProps): VNode {
  if (consumer !== "")
    return <ConsumerPage key={consumer} name={consumer} identity={identity} tab="alarms" />;
  return (
    <div class="stack">
      <RaisedAlarms identity={identity} linksToRules={false} />
      <AlarmRules />
      <Notifications />
    </div>
  );
}
