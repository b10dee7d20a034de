/** Tests the order of the features' hooks, and what the compiler requires of them. */
import { expect, expectTypeOf, it } from "vitest";
import { ALARMS } from "../../../src/state-machine/alarms/rules/feature.ts";
import { CONSUMERS } from "../../../src/state-machine/consumers/rules/feature.ts";
import type { Feature } from "../../../src/state-machine/feature.ts";
import { HOOKS, MESSAGE_HOOKS } from "../../../src/state-machine/features.ts";
import { PINS } from "../../../src/state-machine/pins/rules/feature.ts";
import { SHARED_SUBSCRIPTIONS } from "../../../src/state-machine/shared-subscriptions/rules/feature.ts";

it("the features' hooks run in the same order as in earlier releases, so that old and new nodes get the same results", () => {
  const features = [SHARED_SUBSCRIPTIONS, CONSUMERS, ALARMS];
  expect(MESSAGE_HOOKS).toEqual(features.map(({ onMessage }) => onMessage));
  expect(HOOKS.topicRemoving).toEqual(features.map(({ hooks }) => hooks.topicRemoving));
  expect(HOOKS.accessChanged).toEqual([
    SHARED_SUBSCRIPTIONS.hooks.accessChanged,
    PINS.hooks.accessChanged,
    CONSUMERS.hooks.accessChanged,
  ]);
});

it("a feature's message hook does not compile unless it declares whether it needs a disk sync", () => {
  type Reaction = NonNullable<Feature<never>["onMessage"]>;
  expectTypeOf<Omit<Reaction, "needsSync">>().not.toExtend<Reaction>();
  expectTypeOf<Omit<Reaction, "mayStartTimer">>().not.toExtend<Reaction>();
});
