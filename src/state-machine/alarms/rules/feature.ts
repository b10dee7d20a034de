/** Alarms. */
import { filterMatches } from "../../../topic-names/topic-name.js";
import { ALARMS_SINCE } from "../../behaviour.js";
import { type Feature, type GrowthRules, isAdmin, NO_GROWTH } from "../../feature.js";
import {
  FORGET_TOPIC_CODEC,
  MUTE_ALARM_CODEC,
  REMOVE_ALARM_CODEC,
  SET_ALARM_CODEC,
  WATCH_TOPICS_CODEC,
} from "../codec.js";
import type { AlarmCommand, SetAlarmCommand, WatchTopicsCommand } from "../commands.js";
import { raisedCost, ruleCost, watchCost } from "../costs.js";
import {
  applyForget,
  applyMute,
  applyRemove,
  applySet,
  applyWatch,
  sendAlarms,
  withRule,
} from "./alarm-commands.js";

/** It asks for the room of all present topics, since each gets its watch with its next message. */
const SET_GROWTH: GrowthRules<SetAlarmCommand> = {
  disk: () => "takes",
  check({ alarms, topics }, { name, settings }, needs) {
    const present = alarms.get(name);
    let bytes = ruleCost(name, settings) - (present === undefined ? 0 : ruleCost(name, present.settings));
    for (const topic of topics.all()) {
      if (!filterMatches(settings.filter, topic.name) || present?.watches.has(topic.name)) continue;
      bytes += watchCost(topic.name) + raisedCost(name, topic.name);
    }
    needs.grow("lasting", bytes);
  },
};

const WATCH_GROWTH: GrowthRules<WatchTopicsCommand> = {
  disk: () => "takes",
  check({ alarms }, { name, readings }, needs) {
    const watches = alarms.get(name)?.watches;
    for (const { topic } of readings)
      if (watches?.has(topic) === false) needs.grow("lasting", watchCost(topic) + raisedCost(name, topic));
  },
};

const MANAGED = {
  since: () => ALARMS_SINCE,
  right: isAdmin,
  growth: NO_GROWTH,
  outlivesDeadline: () => false,
} as const;

export const ALARMS = {
  commands: {
    "set-alarm": { ...MANAGED, codec: SET_ALARM_CODEC, growth: SET_GROWTH, apply: applySet },
    "watch-topics": {
      ...MANAGED,
      codec: WATCH_TOPICS_CODEC,
      growth: WATCH_GROWTH,
      apply: withRule(applyWatch),
    },
    "remove-alarm": { ...MANAGED, codec: REMOVE_ALARM_CODEC, apply: withRule(applyRemove) },
    "mute-alarm": { ...MANAGED, codec: MUTE_ALARM_CODEC, apply: withRule(applyMute) },
    "forget-topic": { ...MANAGED, codec: FORGET_TOPIC_CODEC, apply: withRule(applyForget) },
  },
  stored: ["alarms"],
  loader: ({ alarms }, loading) => ({
    take: (record) => alarms.take(record, (bytes) => loading.waits(bytes)),
    finish: () => alarms.loaded(),
  }),
  memoryBytes: ({ alarms }) => alarms.memoryBytes,
  outsideBytes: () => 0,
  nextDueMs: ({ alarms }) => alarms.nextDueMs,
  dueNeedsRoom: true,
  expire: ({ alarms }) => alarms.advance(),
  runDue: null,
  settle: sendAlarms,
} satisfies Feature<AlarmCommand>;
