/** Defines the commands that manage alarm rules. Added in cluster version 8. */

/**
 * The settings of an alarm rule. Conditions are stored as source text, which src/base/fields/syntax.ts
 * parses.
 */
export interface AlarmSettings {
  readonly filter: string;
  /** Conditions that select messages. The rule ignores a message unless it meets all of them. */
  readonly where: readonly string[];
  /** The condition that raises the alarm, or "" for a rule that detects silent topics. */
  readonly when: string;
  /** The condition that clears the alarm, or "" to clear it as soon as `when` is false. */
  readonly until: string;
  /** How long the silence or condition must last before the alarm is raised. */
  readonly forMs: number;
}

/**
 * Adds or replaces an alarm rule. Existing topics are added to the rule afterwards, by `watch-topics`
 * commands.
 */
export interface SetAlarmCommand {
  readonly kind: "set-alarm";
  readonly name: string;
  readonly settings: AlarmSettings;
}

/**
 * The results of evaluating a message against an alarm rule. "between" means that neither `when` nor `until`
 * is true. "none" means that the message decides nothing; silence rules always get this result, because only
 * the message's arrival matters to them.
 */
export const ALARM_VERDICTS = ["none", "holds", "between", "ends", "unreadable"] as const;

export interface AlarmReading {
  readonly verdict: (typeof ALARM_VERDICTS)[number];
  /** The text of the evaluated payload field, or "" if there is none. */
  readonly value: string;
}

/**
 * The result of evaluating a topic's last stored message against a new alarm rule. A command carries it,
 * because the state machine does not keep messages.
 */
export interface LastReading extends AlarmReading {
  readonly topic: string;
  /**
   * The stream position of the topic's newest message when it was read. A message that has arrived since
   * takes precedence.
   */
  readonly position: number;
  /** The message's timestamp. `countedFromMs` is that timestamp plus the cluster's downtime since then. */
  readonly sinceMs: number;
  readonly countedFromMs: number;
}

/** Adds one page of existing topics to an alarm rule that was just set. */
export interface WatchTopicsCommand {
  readonly kind: "watch-topics";
  readonly name: string;
  /** The revision of the rule against which the readings were evaluated. */
  readonly revision: number;
  /**
   * The log time of the last disruption, such as a leader change, that the submitting process saw. See
   * `Alarms.troubleMs`.
   */
  readonly troubleMs: number;
  /** The evaluated last message of each topic, sorted newest first across all pages. */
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
  /** How long to mute the rule, or 0 to unmute it. */
  readonly forMs: number;
}

/** Makes an alarm rule stop watching a topic until the topic's next message. */
export interface ForgetTopicCommand {
  readonly kind: "forget-topic";
  readonly name: string;
  readonly topic: string;
}

/**
 * Restarts the timers of silence alarms. A process submits it while it rejects writes for lack of disk space,
 * since the affected topics only appear silent.
 */
export interface RestartSilencesCommand {
  readonly kind: "restart-silences";
  /** The users whose topics are affected. An empty list means all topics. */
  readonly users: readonly string[];
}

export type AlarmCommand =
  | SetAlarmCommand
  | WatchTopicsCommand
  | RemoveAlarmCommand
  | MuteAlarmCommand
  | ForgetTopicCommand
  | RestartSilencesCommand;

/**
 * Limits on alarm rules. They affect the results of commands, so changing one requires a new cluster version.
 */
export const ALARM_LIMITS = { rulesMax: 1_000, wheresMax: 8, msMax: 3_660 * 24 * 3_600_000 } as const;
