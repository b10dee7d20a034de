/** The topics and the payloads that thermostats, pages and the back end agree on. */
import { z } from "zod";

/**
 * A thermostat writes `reading` and `status`, its customer `target` and `reboot`, and the back end `report`.
 * @param {string} thermostat A customer and a room, as in "bakery/shop".
 * @param {"reading" | "status" | "target" | "reboot" | "report"} kind
 */
export const topicOf = (thermostat, kind) => `customers/${thermostat}/${kind}`;

/** @param {string} topic */
export const thermostatOf = (topic) => topic.split("/").slice(1, 3).join("/");

export const Target = z.object({ celsius: z.number().min(5).max(30) });
