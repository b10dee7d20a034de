/** Tests the metrics of sessions and shared subscriptions in GET /metrics. */

import { expect, it } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import { FEATURES } from "../../../src/state-machine/features.ts";
import { open, willOf } from "../state-machine/session-script.ts";
import { ShareScript } from "../state-machine/share-script.ts";

it("the metrics report current sessions and shared messages, and count wills and dropped messages", async () => {
  const script = new ShareScript({ sharedOutstandingMax: 1, sharedBacklogMax: 1 });
  const metrics = createMetrics();
  for (const feature of FEATURES) feature.metrics?.(metrics, () => script.driver.machine);
  const lines = async (): Promise<string[]> => {
    const { text } = await metrics.expose();
    return text.split("\n").filter((line) => /^jangada_(sessions|session_sub|wil|sha)/.test(line));
  };
  script.join("a");
  script.publish(1, 4);
  script.publish(0);
  script.driver.apply(open("b", { will: willOf("gone") }));
  script.driver.apply({ kind: "displace-session", clientId: "b", forget: false });
  const expected = [
    'jangada_sessions{state="connected"} 1',
    'jangada_sessions{state="offline"} 1',
    "jangada_session_subscriptions 1",
    'jangada_wills_total{outcome="published"} 1',
    'jangada_wills_total{outcome="dropped"} 0',
    "jangada_shares 1",
    'jangada_shared_messages{state="held"} 1',
    'jangada_shared_messages{state="waiting"} 1',
    'jangada_shared_messages_dropped_total{reason="no_room"} 2',
    'jangada_shared_messages_dropped_total{reason="ended"} 0',
    'jangada_shared_messages_dropped_total{reason="unheard"} 1',
    'jangada_shared_messages_dropped_total{reason="skipped"} 0',
  ];
  expect(await lines()).toEqual(expected);
  expect(await lines()).toEqual(expected);
});
