/** The commands about alarms, since behaviour 8. */

/** Conditions are kept as they were written; src/base/fields/syntax.ts reads them. */
export interface AlarmSettings {
  readonly filter: string;
  /** Only the messages that meet all of these count. */
  readonly where: readonly string[];
  /** "" in a rule about silence. */
  readonly when: string;
  /** "" if an alarm ends as soon as `when` does not hold. */
  readonly until: string;
  /** How long the silence or the condition has to last. */
  readonly forMs: number;
}

/** Adds a rule or replaces it. The topics that exist already follow in `watch-topics`. */
export interface SetAlarmCommand {
  readonly kind: "set-alarm";
  readonly name: string;
  readonly settings: AlarmSettings;
}

/**
 * What a message means to a rule. "between": neither `when` nor `until` holds. "none": it decides nothing, which is all that a rule
 * about silence needs to know.
 */
export const VERDICTS = ["none", "holds", "between", "ends", "unreadable"] as const;

export interface Reading {
  readonly verdict: (typeof VERDICTS)[number];
  /** The text of the field; "" for none. */
  readonly value: string;
}

/** The last message of a topic, which the machine does not keep. */
export interface LastReading extends Reading {
  readonly topic: string;
  /** The topic's newest position. If a message has come since, that one counts. */
  readonly position: number;
  /** The message's time, and the same moved on by the time for which the cluster has been down since. */
  readonly sinceMs: number;
  readonly countedFromMs: number;
}

/** One page of the topics that a rule found when it was set. */
export interface WatchTopicsCommand {
  readonly kind: "watch-topics";
  readonly name: string;
  /** Of the rule by which the readings were judged. */
  readonly revision: number;
  /** See `Alarms.troubleMs`. */
  readonly troubleMs: number;
  /** Newest first, also from one page to the next. */
  readonly readings: readonly LastReading[];
  readonly isLast: boolean;
}

export interface RemoveAlarmCommand {
  readonly kind: "remove-alarm";
  readonly name: string;
}

export interface MuteAlarmCommand {
  readonly kind: "mute-alarm";
  readonly name: string;
  /** 0 ends the muting. */
  readonly forMs: number;
}

/** Stops watching a topic until its next message. */
export interface ForgetTopicCommand {
  readonly kind: "forget-topic";
  readonly name: string;
  readonly topic: string;
}

/** Restarts the waits of silence rules, because a process refuses writes for lack of disk space. */
export interface RestartSilencesCommand {
  readonly kind: "restart-silences";
  /** It applies to the topics that these users created, or to all topics if the list is empty. */
  readonly users: readonly string[];
}

export type AlarmCommand =
  | SetAlarmCommand
  | WatchTopicsCommand
  | RemoveAlarmCommand
  | MuteAlarmCommand
  | ForgetTopicCommand
  | RestartSilencesCommand;

/** These decide results, so they change only with a behaviour. */
export const ALARM_LIMITS = { rulesMax: 1_000, wheresMax: 8, msMax: 3_660 * 24 * 3_600_000 } as const;
