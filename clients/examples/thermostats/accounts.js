/** Who may log in, and with which rights. The broker enforces them, so no other file checks a customer. */
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { topicOf } from "./model.js";

/** Each person's customer. */
export const PEOPLE = new Map([
  ["ana", "bakery"],
  ["rui", "hotel"],
]);
export const THERMOSTATS = ["bakery/shop", "bakery/store", "hotel/lobby", "hotel/spa"];

const SECRET = randomBytes(32);

/**
 * Passwords follow from one secret, which is new at each start, so none has to be stored.
 * @param {string} user
 */
export const passwordOf = (user) => createHmac("sha256", SECRET).update(user).digest("hex").slice(0, 16);

/** @type {import("jangada/server").Authenticate} */
export function authenticate({ user, password }) {
  const given = Buffer.from(password);
  const expected = Buffer.from(passwordOf(user));
  if (given.length !== expected.length || !timingSafeEqual(given, expected)) return null;
  if (THERMOSTATS.includes(user))
    return { user, grants: grants(user, ["target", "reboot"], ["reading", "status"]) };
  const customer = PEOPLE.get(user);
  if (customer === undefined) return null;
  const own = grants(`${customer}/+`, ["reading", "status", "target", "report"], ["target", "reboot"]);
  own.push({ right: "read", filter: `$alarms/offline/customers/${customer}/#` });
  return { user, grants: own, expiresIn: 8 * 3_600 };
}

/**
 * @param {string} thermostats
 * @param {Parameters<typeof topicOf>[1][]} read
 * @param {Parameters<typeof topicOf>[1][]} write
 * @returns {import("jangada/server").LoginGrant[]}
 */
function grants(thermostats, read, write) {
  return [
    ...read.map((kind) => /** @type {const} */ ({ right: "read", filter: topicOf(thermostats, kind) })),
    ...write.map((kind) => /** @type {const} */ ({ right: "write", filter: topicOf(thermostats, kind) })),
  ];
}
