/** Checks that no long test has forgotten a feature of load/features.ts. */
import { expect, it } from "vitest";
import { GROUPS } from "../../load/bench/costs/run.ts";
import { WORKLOADS } from "../../load/campaigns/soak/catalogue.ts";
import { FEATURE_NAMES, FEATURES } from "../../load/features.ts";
import { STORED_FEATURES } from "../external/deploy/old-data/features.ts";

const COVERED = {
  soak: FEATURE_NAMES.filter((name) => Object.keys(WORKLOADS[name]).length > 0),
  oldData: STORED_FEATURES.map(({ of }) => of),
  costs: Object.values(GROUPS).flatMap((operations) => operations.map(({ of }) => of)),
};

it.each(["soak", "oldData", "costs"] as const)("%s lacks only the features that give a reason", (part) => {
  const lacking = FEATURE_NAMES.filter((name) => !COVERED[part].includes(name));
  expect(lacking).toEqual(FEATURE_NAMES.filter((name) => FEATURES[name].without?.[part] !== undefined));
});
