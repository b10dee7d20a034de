/** Publishers that each wait for their answer, as fast as the node takes them. */
import { common, DURATION, setting } from "./jangada.js";

export { publish, setup, teardown } from "./jangada.js";

const publishers = { executor: "constant-vus", vus: setting("PUBLISHERS", 50), duration: `${DURATION}s` };
export const options = { ...common, scenarios: { publish: { ...publishers, exec: "publish" } } };
