/** The problem of a node that knows a leader, and cannot serve all the same (src/replica/contact-watch.ts). */
import { problem } from "./problems.js";
import type { Problem } from "./report.js";

export function cutOffProblem(node: string): Problem {
  return problem("cut_off", true, {
    node,
    cause: `Node ${node} does not reach the leader, or is far behind it, and sends its clients away.`,
    remedy:
      "Check the network from this node to the members, and whether its disk or its processor is overloaded.",
  });
}
