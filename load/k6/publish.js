/** A k6 scenario in which each publisher sends its next message as soon as the last is acknowledged. */
import { common, DURATION, setting } from "./jangada.js";

export { publish, setup, teardown } from "./jangada.js";

const publishers = { executor: "constant-vus", vus: setting("PUBLISHERS", 50), duration: `${DURATION}s` };
export const options = { ...common, scenarios: { publish: { ...publishers, exec: "publish" } } };
