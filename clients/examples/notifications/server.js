/**
 * The back end of an example app that sends private notifications and shows who is online. The app's users
 * have no Jangada accounts. Instead, the back end gives each a ticket: a signed URL that lets them subscribe
 * to certain topics.
 */
import { randomUUID } from "node:crypto";
import { topic } from "jangada";
import { file, jangada, serve } from "../back-end.js";

/**
 * Maps each user id to a display name. The ids are used in topic names, so they must not contain `/`, `+` or
 * `#`.
 */
const NAMES = new Map([
  ["ana", "Ana"],
  ["bia", "Bia"],
  ["caio", "Caio"],
]);
/** @type {Map<string | undefined, string>} */
const sessions = new Map();

/**
 * Wraps a route so that it receives the logged-in user. Responds with 401 if there is no session.
 * @param {(user: string, form: URLSearchParams) => Promise<Response>} route
 * @returns {import("../back-end.js").Route}
 */
const loggedIn = (route) => (form, cookies) => {
  const user = sessions.get(/(?:^|; )example-session=([\w-]+)/.exec(cookies)?.[1]);
  return user === undefined ? new Response("Log in first.", { status: 401 }) : route(user, form);
};

serve({
  "GET /": file(new URL("index.html", import.meta.url)),

  // This route stands in for your own authentication. It does not check a password.
  "POST /login": (form) => {
    const user = form.get("user") ?? "";
    if (!NAMES.has(user)) return new Response("There is no such user.", { status: 400 });
    const session = randomUUID();
    sessions.set(session, user);
    const cookie = `example-session=${session}; HttpOnly; SameSite=Strict`;
    return new Response(null, { status: 303, headers: { Location: "/", "Set-Cookie": cookie } });
  },

  // Derive the ticket's topics from the server-side session, so that the page cannot choose what it may read.
  "POST /ticket": loggedIn(async (user) => {
    const name = NAMES.get(user);
    const ticket = {
      topics: [topic`inbox/${user}`, "online/+"],
      presence: { topic: topic`online/${user}`, info: name, grace: 3 },
    };
    const { url } = await jangada("/tickets", {}, ticket);
    return Response.json({ name, url });
  }),

  "GET /inbox": loggedIn(async (user) => {
    const { messages } = await jangada("/messages", { topic: topic`inbox/${user}`, last: "10" });
    return Response.json(messages);
  }),

  "POST /notify": loggedIn(async (user, form) => {
    const to = form.get("to") ?? "";
    if (!NAMES.has(to)) return new Response("There is no such user.", { status: 400 });
    const notification = { from: NAMES.get(user), text: form.get("text") ?? "" };
    await jangada("/topic/messages", { topic: topic`inbox/${to}`, event: "notification" }, notification);
    return new Response(null, { status: 204 });
  }),
});
