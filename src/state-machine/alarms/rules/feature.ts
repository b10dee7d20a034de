/** Declares the alarms feature: its commands, timers and metrics. */

import { DONE } from "../../effects.ts";
import { type Feature, type GrowthRules, isAdmin, NO_GROWTH, type RefusalObserver } from "../../feature.ts";
import type { AlarmRule } from "../alarm-rule.ts";
import type { AlarmsView } from "../alarms.ts";
import {
  FORGET_TOPIC_CODEC,
  MUTE_ALARM_CODEC,
  REMOVE_ALARM_CODEC,
  RESTART_SILENCES_CODEC,
  SET_ALARM_CODEC,
  WATCH_TOPICS_CODEC,
} from "../codec.ts";
import type { AlarmCommand, AlarmSettings, SetAlarmCommand } from "../commands.ts";
import { alarmRuleCost } from "../costs.ts";
import { silencesOf } from "../silences.ts";
import {
  applyForget,
  applyMute,
  applyRemove,
  applySet,
  applyWatch,
  sendAlarms,
  withRule,
} from "./alarm-commands.ts";
import { SilenceRestarter } from "./silence-restarter.ts";

const SET_GROWTH: GrowthRules<SetAlarmCommand> = {
  disk: () => "takes",
  check({ alarms }, { name, settings }, needs) {
    const bytesOf = (of: AlarmSettings): number =>
      alarmRuleCost(name, of) + alarms.memory.costOfRule(name, of.filter);
    const present = alarms.get(name)?.settings;
    needs.grow("lasting", bytesOf(settings) - (present === undefined ? 0 : bytesOf(present)));
  },
};

const MANAGED = {
  isAuthorized: isAdmin,
  growth: NO_GROWTH,
  outlivesDeadline: () => false,
} as const;

interface AlarmQueries {
  readonly alarms: AlarmsView;
}

export const ALARMS = {
  commands: {
    "set-alarm": {
      ...MANAGED,
      codec: SET_ALARM_CODEC,
      growth: SET_GROWTH,
      apply: applySet,
    },
    "watch-topics": {
      ...MANAGED,
      codec: WATCH_TOPICS_CODEC,
      // This command, which adds existing topics to an alarm rule, is checked for disk space but not for
      // memory. The memory was already reserved when the rule was created.
      growth: { ...NO_GROWTH, disk: () => "takes" },
      apply: withRule(applyWatch),
    },
    "remove-alarm": { ...MANAGED, codec: REMOVE_ALARM_CODEC, apply: withRule(applyRemove) },
    "mute-alarm": { ...MANAGED, codec: MUTE_ALARM_CODEC, apply: withRule(applyMute) },
    "forget-topic": { ...MANAGED, codec: FORGET_TOPIC_CODEC, apply: withRule(applyForget) },
    "restart-silences": {
      ...MANAGED,
      codec: RESTART_SILENCES_CODEC,
      apply({ alarms }, { users }) {
        for (const watch of silencesOf(alarms, users)) alarms.restartWait(watch);
        return DONE;
      },
    },
  },
  stored: ["alarms"],
  loader: ({ alarms }, loading) => ({
    take: (record) => alarms.take(record, (bytes) => loading.waits(bytes)),
    finish: () => alarms.loaded(),
  }),
  memoryBytes: ({ alarms }) => alarms.memory.bytes,
  nextDueMs: ({ alarms }) => alarms.nextDueMs,
  dueNeedsCapacity: true,
  expire: ({ alarms }) => alarms.advance(),
  settle: sendAlarms,
  leaderChanged: ({ alarms }) => alarms.noteOutage(),
  onMessage: {
    appended({ alarms }, message, _effects, topic, isWill) {
      if (alarms.size > 0) alarms.offer(topic, message, isWill);
    },
    // Raising or clearing an alarm publishes a message with QoS 1.
    needsSync: ({ alarms }, { topic, messages }) => messages.some((it) => alarms.mayNotify(topic, it)),
    mayStartTimer: ({ alarms }) => alarms.size > 0,
  },
  hooks: {
    topicNamed: ({ alarms }, name, user, sign) => alarms.memory.named(name, user, sign),
    costOfName: ({ alarms }, name) => alarms.memory.costOfName(name),
    topicRemoving: ({ alarms }, topic, isDeleted) => alarms.topicGone(topic, isDeleted),
    connectionsLost: ({ alarms }) => alarms.beginGrace(),
  },
  queries: ({ alarms }): AlarmQueries => ({ alarms }),
  observeRefusals: (view, submit): RefusalObserver => new SilenceRestarter(view, submit),
  metrics(metrics, view) {
    const gauge = (name: string, help: string, read: (rule: AlarmRule) => number): void =>
      metrics.gauges(name, help, "rule", () => Array.from(view().alarms.all(), (it) => [it.name, read(it)]));
    gauge("alarm_raised_topics", "Topics with a raised alarm, by alarm rule", ({ counts }) => counts.raised);
    gauge(
      "alarm_unreadable_topics",
      "Topics whose last message had no value that the alarm rule can compare",
      ({ counts }) => counts.unreadable,
    );
    gauge("alarm_watched_topics", "Topics watched by each alarm rule", ({ watches }) => watches.size);
  },
} satisfies Feature<AlarmCommand, AlarmQueries>;
