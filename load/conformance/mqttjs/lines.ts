/** Parses the output of gateway.ts, which prints one line for each event in an MQTT.js test. */
import { z } from "zod";

const LINE = z.object({
  /** The test's full name, including its `describe` blocks. */
  test: z.string(),
  /** `relayed` means that its client reached the broker. `threw` means that a handler threw, which fails the test. */
  event: z.enum(["began", "relayed", "threw", "passed", "failed"]),
  detail: z.string().optional(),
});
export type TestLine = z.infer<typeof LINE>;

export interface Outcome {
  /** Whether the test passed, or null until it has ended. */
  passed: boolean | null;
  detail: string;
  relayed: boolean;
}

/** Parses a line of the gateway's output. Returns undefined if it is not a test event. */
export function testLine(text: string): TestLine | undefined {
  return text.startsWith('@{"test":') ? LINE.parse(JSON.parse(text.slice(1))) : undefined;
}

/** Collects each test's outcome. The first failure is final, and a test that never ends counts as failed. */
export class Outcomes {
  readonly all = new Map<string, Outcome>();

  add({ test, event, detail = "" }: TestLine): void {
    const outcome = this.all.getOrInsert(test, { passed: null, detail: "did not end", relayed: false });
    if (event === "relayed") outcome.relayed = true;
    if (event === "began" || event === "relayed" || outcome.passed === false) return;
    outcome.passed = event === "passed";
    outcome.detail = detail;
  }
}
