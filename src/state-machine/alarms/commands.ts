/** Defines the commands that manage alarm rules. */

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
 * The results of evaluating a message against an alarm rule:
 *
 * - "holds": the condition that raises the alarm (`when`) is true.
 * - "ends": the condition that clears the alarm (`until`) is true.
 * - "between": neither condition is true.
 * - "unreadable": neither condition could be evaluated.
 * - "none": the message decides nothing. Rules that detect silent topics always get this result, because only
 *   the message's arrival matters to them.
 */
export const ALARM_VERDICTS = ["none", "holds", "between", "ends", "unreadable"] as const;

export interface AlarmReading {
  readonly verdict: (typeof ALARM_VERDICTS)[number];
  /** The text of the evaluated payload field, or "" if there is none. */
  readonly value: string;
  /** When the reading was taken, in milliseconds since 1970, if it was sent with a delay. */
  readonly takenMs?: number;
}

/**
 * The result of evaluating a topic's last stored message against a new alarm rule. A command carries it,
 * because the state machine does not keep messages.
 */
export interface LastReading extends AlarmReading {
  readonly topic: string;
  /**
   * The stream position of the topic's newest message at the time the node evaluated the topic against the
   * alarm rule. If the topic has received another message since, that message takes precedence.
   */
  readonly position: number;
  /**
   * When the topic's last message was stored. The alarm's timer starts from the next field instead, which is
   * later by the length of any cluster outages since, because devices could not publish during those.
   */
  readonly sinceMs: number;
  readonly countedFromMs: number;
}

/**
 * Makes a new or edited alarm rule start monitoring topics that already exist. A long list of topics is split
 * over several of these commands.
 */
export interface WatchTopicsCommand {
  readonly kind: "watch-topics";
  readonly name: string;
  /**
   * The revision of the alarm rule against which this command's topics were evaluated. The command is ignored
   * if the alarm rule has changed since.
   */
  readonly revision: number;
  /**
   * When the submitting process last saw a disruption, such as a leader change, on the cluster's replicated
   * clock. Alarms are postponed for a while after that time, so that clients can reconnect.
   */
  readonly troubleMs: number;
  /**
   * For each topic, the result of evaluating its last stored message against the new alarm rule. The topic
   * with the newest message comes first, and this order continues if the list is split over several commands.
   */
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
 * Restarts the timers that raise an alarm when a topic receives no messages. A broker process submits this
 * command while it rejects publishes for lack of disk space. The devices may still be sending, so the alarms
 * would be false.
 */
export interface RestartSilencesCommand {
  readonly kind: "restart-silences";
  /**
   * Alarm timers are restarted only for the topics that these users created. An empty list means all topics.
   */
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
