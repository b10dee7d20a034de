import type { TestContext } from "vitest";

/** Skips a test on other systems. `feature` names what the test uses, such as "/proc". */
export function needsLinux({ skip }: Pick<TestContext, "skip">, feature: string): void {
  skip(process.platform !== "linux", `only Linux has ${feature}`);
}
