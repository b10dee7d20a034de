/**
 * `npm run campaign bridge -- [--only mosquitto,jangada] [--protocols 5.0,3.1.1] [--messages 50000] [--rounds 4] [--faults closed,...]`:
 * three nodes are bridged both ways to a mosquitto, or to three other nodes, and so many messages are published at each end. In each
 * round the link is closed, the link falls silent, the far broker is stopped and the bridging node is killed. No message may be lost,
 * out of order in its topic, or come back to where it was published.
 */
import { join } from "node:path";
import { Options } from "../../lib/options.js";
import { runMain, setDeadline } from "../../lib/support.js";
import { Campaign, inDirectory } from "../harness/campaign.js";
import { Witness } from "./clients.js";
import { type Side, startCluster, startMosquitto } from "./sides.js";
import { FAULTS, type FaultName, PREFIX, Trial } from "./trial.js";

const FAR_SIDES = { mosquitto: startMosquitto, jangada: startCluster } as const;
/** Fewer messages than this for each fault could all have crossed before it comes. */
const SHARE_MIN = 500;
const DEADLINE_MS = 3_600_000;

interface Plan {
  readonly far: keyof typeof FAR_SIDES;
  readonly protocol: "5.0" | "3.1.1";
  readonly messages: number;
  readonly rounds: number;
  readonly faults: readonly FaultName[];
}

async function run(
  { far: kind, protocol, messages, rounds, faults }: Plan,
  directory: string,
): Promise<Campaign> {
  console.log(`three nodes bridged to ${kind} with MQTT ${protocol}, ${messages} messages each way`);
  const campaign = new Campaign(console.log);
  const ending = new AbortController();
  const witnesses = { near: new Witness(""), far: new Witness(PREFIX) };
  const sides: Side[] = [];
  await campaign.step(async () => {
    const near = await startCluster(join(directory, "near"), witnesses.near, ending.signal);
    sides.push(near);
    const far = await FAR_SIDES[kind](join(directory, "far"), witnesses.far, ending.signal);
    sides.push(far);
    const trial = await Trial.start({ near, far, witnesses }, protocol, ending.signal);
    const share = Math.max(SHARE_MIN, Math.floor(messages / (rounds * faults.length + 1)));
    for (let round = 1; round <= rounds; round += 1) {
      for (const fault of faults)
        console.log(`  round ${round}: ${await trial.strike(fault, share, round % 2 === 0)}`);
    }
    const found = await trial.finish(messages, (line) => console.log(`  ${line}`));
    for (const { kind, detail } of found) campaign.report(kind, detail);
  });
  ending.abort();
  await Promise.all(sides.map((side) => side.close()));
  return campaign;
}

runMain(async () => {
  const given = new Options(["only", "protocols", "messages", "rounds", "faults"]);
  const [messages, rounds] = [given.number("messages", 50_000), given.number("rounds", 4)];
  const faults = given.words("faults", FAULTS);
  let violations = 0;
  for (const far of given.words("only", ["mosquitto", "jangada"] as const)) {
    for (const protocol of given.words("protocols", ["5.0", "3.1.1"] as const)) {
      const deadline = setDeadline(DEADLINE_MS, "bridge");
      const plan = { far, protocol, messages, rounds, faults };
      violations += (await inDirectory("bridge", (directory) => run(plan, directory))).violations.length;
      clearTimeout(deadline);
    }
  }
  console.log(violations === 0 ? "PASS" : `FAIL: ${violations} violations`);
  return violations === 0 ? 0 : 1;
});
