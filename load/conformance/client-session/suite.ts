/** Runs our own tests of an MQTT.js client's session against a broker. They need no external checkout. */
import type { Address } from "../../lib/server.ts";
import { CLIENT_SESSION } from "../deviations.ts";
import type { Failure, SuiteReport } from "../report.ts";
import { BOTH_VERSIONS } from "./both-versions.ts";
import { Clients, type Specification, VERSION_NAMES, type Version } from "./clients.ts";
import { VERSION_5 } from "./version-5.ts";

export const SPECIFICATIONS: Readonly<Record<Version, readonly Specification[]>> = {
  4: BOTH_VERSIONS,
  5: [...BOTH_VERSIONS, ...VERSION_5],
};

/** The timeout for a test. It is generous for busy machines, because it only has to end a hang. */
const SPECIFICATION_MS_MAX = 60_000;

/** Runs one test. Throws if the test fails or times out. */
export async function runSpecification(
  address: Address,
  version: Version,
  { run }: Specification,
): Promise<void> {
  const clients = new Clients(address, version);
  let timer: NodeJS.Timeout | undefined;
  const over = new Promise<never>((_, reject) => {
    const late = new Error(`not done after ${SPECIFICATION_MS_MAX / 1000} s`);
    timer = setTimeout(() => reject(late), SPECIFICATION_MS_MAX);
  });
  try {
    await Promise.race([run(clients), over]);
  } finally {
    clearTimeout(timer);
    clients.close();
  }
}

export async function runClientSession(address: Address): Promise<SuiteReport> {
  let passed = 0;
  const failures: Failure[] = [];
  for (const version of [4, 5] as const) {
    for (const specification of SPECIFICATIONS[version]) {
      const name = `${VERSION_NAMES[version]} ${specification.name}`;
      try {
        await runSpecification(address, version, specification);
        passed += 1;
        console.log(`  ${name}: passed`);
      } catch (error) {
        const text = error instanceof Error ? error.message : String(error);
        console.log(`  ${name}: failed`);
        failures.push({
          name,
          detail: text
            .split("\n")
            .filter((line) => line.trim() !== "")
            .join(" | "),
        });
      }
    }
  }
  return { suite: CLIENT_SESSION, passed, failures, skipped: [], notRun: null, notes: [] };
}
