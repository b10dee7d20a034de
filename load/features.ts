/**
 * The product's features, as the long tests know them. A new feature starts with a line here. The compiler and
 * test/tidy/features.test.ts then ask for its part in each of these:
 *
 * - `soak`: a workload in load/campaigns/soak/catalogue.ts, which runs through the soak test's faults and the upgrade.
 * - `oldData`: something to store in test/external/deploy/old-data/, which every later build has to open.
 * - `costs`: an operation in load/bench/costs/features/.
 */

export interface FeatureNotes {
  /** Why the feature has no part in one of them. */
  readonly without?: Readonly<Partial<Record<"soak" | "oldData" | "costs", string>>>;
  /** Whether the last release lacks the feature. The upgrade then leaves it out, because it starts on that release. */
  readonly isUnreleased?: true;
}

const LIST = {
  access: {},
  alarms: {},
  backups: {
    without: {
      soak: "The campaign `backup` takes and restores them under load.",
      oldData: "The test restores all other features from a backup of each release.",
    },
  },
  bridges: {},
  consumers: {},
  delays: {},
  messages: {},
  monitoring: { without: { soak: "The campaign `health` checks it under each fault." } },
  presence: {},
  publishers: { without: { costs: "Every publish records its publisher." } },
  requests: { without: { oldData: "A request is stored as an ordinary message." } },
  retained: {},
  retention: {},
  schedules: {},
  schemas: {},
  series: { without: { soak: "The campaign `flood` imports and reads series under load and after a kill." } },
  sessions: {},
  "shared-subscriptions": {},
  streams: { without: { oldData: "A node stores nothing for a stream." } },
  transactions: {},
  webhooks: {},
} satisfies Record<string, FeatureNotes>;

export type FeatureName = keyof typeof LIST;
export const FEATURES: Readonly<Record<FeatureName, FeatureNotes>> = LIST;
export const FEATURE_NAMES = Object.keys(LIST) as readonly FeatureName[];
