/** The commands of retention rules. */

export const WHEN_FULL = ["drop", "refuse"] as const;

/** How the topics that match a filter keep their messages. A limit that is left out does not apply. */
export interface RetentionRule {
  readonly filter: string;
  /** Infinity means forever. Unlike a missing age, it makes each removal by the budget an early one. */
  readonly ageMs?: number | undefined;
  /** The budget: bytes on disk for all its topics together, beside the node's limit. */
  readonly bytes?: number | undefined;
  /** Messages of each topic. */
  readonly last?: number | undefined;
  /** Whether a full budget drops its oldest messages or refuses new ones. */
  readonly whenFull: (typeof WHEN_FULL)[number];
}

/** Adds a rule, or replaces the whole rule of that filter. */
export interface SetRetentionCommand {
  readonly kind: "set-retention";
  readonly rule: RetentionRule;
}

export interface RemoveRetentionCommand {
  readonly kind: "remove-retention";
  readonly filter: string;
}

/** How full the budget of a refusing rule is. */
export interface BudgetUse {
  readonly filter: string;
  /** The leader's last measurement, plus an estimate for each later message. */
  readonly usedBytes: number;
  /** The sum of all estimates so far. It tells how much has come since a measurement began. */
  readonly addedBytes: number;
}

/** The leader's measurements. The machine cannot know sizes on disk, which differ between members. */
export interface MeasureBudgetsCommand {
  readonly kind: "measure-budgets";
  readonly uses: readonly BudgetUse[];
}

export type RetentionChange = SetRetentionCommand | RemoveRetentionCommand;

export type RetentionCommand = RetentionChange | MeasureBudgetsCommand;
