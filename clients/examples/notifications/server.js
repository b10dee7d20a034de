/** Private notifications with presence. Jangada knows only this back end, which gives each of its users a ticket. */
import { randomUUID } from "node:crypto";
import { topic } from "jangada";
import { file, jangada, serve } from "../back-end.js";

/** These ids go into topics, where the tag `topic` refuses one that has `/`, `+` or `#`. */
const NAMES = new Map([
  ["ana", "Ana"],
  ["bia", "Bia"],
  ["caio", "Caio"],
]);
/** @type {Map<string | undefined, string>} */
const sessions = new Map();

/**
 * @param {(user: string, form: URLSearchParams) => Promise<Response>} route
 * @returns {import("../back-end.js").Route}
 */
const loggedIn = (route) => (form, cookies) => {
  const user = sessions.get(/(?:^|; )example-session=([\w-]+)/.exec(cookies)?.[1]);
  return user === undefined ? new Response("Log in first.", { status: 401 }) : route(user, form);
};

serve({
  "GET /": file(new URL("index.html", import.meta.url)),

  // This stands in for your own login, and asks for no password.
  "POST /login": (form) => {
    const user = form.get("user") ?? "";
    if (!NAMES.has(user)) return new Response("There is no such user.", { status: 400 });
    const session = randomUUID();
    sessions.set(session, user);
    const cookie = `example-session=${session}; HttpOnly; SameSite=Strict`;
    return new Response(null, { status: 303, headers: { Location: "/", "Set-Cookie": cookie } });
  },

  // The session decides what the ticket may read. The page has no say in it.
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
