/** The topics and the payloads that thermostats, pages and the back end agree on. */
import { z } from "zod";

/**
 * Returns one of a thermostat's topics. The thermostat publishes to `reading` and `status`, the customer to
 * `target` and `reboot`, and the back end to `report`.
 * @param {string} thermostat A customer and a room, as in "bakery/shop".
 * @param {"reading" | "status" | "target" | "reboot" | "report"} kind
 */
export const topicOf = (thermostat, kind) => `customers/${thermostat}/${kind}`;

/** @param {string} topic */
export const thermostatOf = (topic) => topic.split("/").slice(1, 3).join("/");

export const Target = z.object({ celsius: z.number().min(5).max(30) });
