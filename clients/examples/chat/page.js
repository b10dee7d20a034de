/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/** The chat's page. It gets tokens from the back end, and sends and receives all messages through Jangada. */
import { Jangada, topic } from "jangada";

const HISTORY = 50;
const MESSAGES_MAX = 200;

/** @type {(selector: string, within?: ParentNode) => HTMLInputElement} */
const find = (selector, within = document) =>
  /** @type {HTMLInputElement} */ (within.querySelector(selector));
/** @type {(text: string) => void} */
const say = (text) => find("#status").replaceChildren(text);

/**
 * The back end's latest response.
 * @type {{ user: string, rooms: { name: string, isMember: boolean, guests: string[] }[], token: string }}
 */
let session;
let lastRequest = Promise.resolve();
/**
 * The section of each room that the user is invited to, by topic.
 * @type {Map<string, HTMLElement>}
 */
const sections = new Map();

const jangada = new Jangada(await (await fetch("/nodes")).json(), {
  async token(last) {
    if (session === undefined || last?.isRefused) await refreshSession();
    return session.token;
  },
});

/** Gets a new token. Requests take turns, so that an older token never replaces a newer one. */
function refreshSession(change = {}) {
  const request = async () => {
    const response = await fetch("/token", { method: "POST", body: new URLSearchParams(change) });
    // Throwing a 401 response from the token function stops the subscription. Other failures are retried.
    if (!response.ok) throw response;
    const before = session;
    session = await response.json();
    if (JSON.stringify(session.rooms) === JSON.stringify(before?.rooms)) return;
    // The stream resumes with the new token, so it gains or loses a room and misses nothing in the others.
    if (before !== undefined) jangada.reauthenticate();
    showRooms();
  };
  lastRequest = lastRequest.then(request, request);
  return lastRequest;
}

function showRooms() {
  for (const [room, section] of sections) {
    if (session.rooms.some(({ name }) => name === section.id)) continue;
    section.remove();
    sections.delete(room);
  }
  for (const { name, isMember, guests } of session.rooms) {
    const room = topic`rooms/${name}`;
    const section = sections.get(room) ?? addRoom(name, room);
    const wasMember = joinedSection(room) !== undefined;
    find(".member", section).hidden = !isMember;
    find(".visitor", section).hidden = isMember;
    find(".guests", section).replaceChildren(...guests.map(removeButton));
    if (!isMember) find("ul", section).replaceChildren();
    else if (!wasMember) void loadHistory(room);
  }
}

/** @param {string} guest */
function removeButton(guest) {
  const properties = { name: "remove", value: guest, textContent: `Remove ${guest}` };
  return Object.assign(document.createElement("button"), properties);
}

/**
 * Returns a room's section, or `undefined` unless the user is a member.
 * @param {string} room
 */
function joinedSection(room) {
  const section = sections.get(room);
  return section && !find(".member", section).hidden ? section : undefined;
}

/**
 * @param {string} name
 * @param {string} room The room's topic.
 */
function addRoom(name, room) {
  const template = /** @type {HTMLTemplateElement} */ (document.querySelector("#room"));
  const section = find("#rooms").appendChild(document.importNode(find("section", template.content), true));
  section.id = name;
  find("h2", section).textContent = name;
  section.onsubmit = async (event) => {
    event.preventDefault();
    const action = event.submitter?.getAttribute("name") ?? "send";
    const guest = event.submitter?.getAttribute("value") ?? "";
    const input = find("input", section);
    try {
      if (action === "send") await jangada.publish(room, { text: input.value });
      else await refreshSession({ action, room: name, guest });
      if (action !== "remove") input.value = "";
    } catch (failure) {
      await showFailure(failure);
    }
  };
  sections.set(room, section);
  return section;
}

/** @param {string} room */
async function loadHistory(room) {
  try {
    // Wait for the stream first, so that no message falls between the history and the start of the stream.
    await messages;
    for await (const message of jangada.history(room, { last: HISTORY, publisher: true })) show(message);
  } catch (failure) {
    // The history of a room that the user has left meanwhile is refused, and no longer needed.
    if (joinedSection(room)) await showFailure(failure);
  }
}

/**
 * Shows a message once, in the order of its room. The history and the stream can both deliver it.
 * @param {import("jangada").TopicMessage} message
 */
function show(message) {
  const section = joinedSection(message.topic);
  if (section === undefined) return;
  const list = find("ul", section);
  const next = [...list.querySelectorAll("li")].find(
    (item) => Number(item.dataset["offset"]) >= message.offset,
  );
  if (Number(next?.dataset["offset"]) === message.offset) return;
  const item = list.insertBefore(document.createElement("li"), next ?? null);
  item.dataset["offset"] = String(message.offset);
  // The broker has recorded the author from the sender's token. A name in the payload would prove nothing.
  item.textContent = `${message.publisher?.user ?? "Unknown"}: ${textOf(message)}`;
  if (list.children.length > MESSAGES_MAX) list.firstChild?.remove();
}

/**
 * Returns a message's text. A member can publish any payload, so it may not be the JSON that this page sends.
 * @param {import("jangada").TopicMessage} message
 */
function textOf(message) {
  try {
    const { text } = JSON.parse(message.text());
    if (typeof text === "string") return text;
  } catch {
    // The payload is not a JSON object.
  }
  return "(unreadable)";
}

/** @param {unknown} failure An error of the client, or a response of the back end. */
async function showFailure(failure) {
  const { status, message } = Object(failure);
  if (status !== 401) return say(failure instanceof Response ? await failure.text() : message);
  void jangada.close();
  find("#rooms").replaceChildren();
  find("#logout").hidden = true;
  find("#login").hidden = false;
  say("Log in first.");
}

// One stream carries all rooms, because the broker narrows the filter to those that the token may read.
const messages = jangada.subscribe("rooms/+", {
  publisher: true,
  // Without this option, a user who has not joined a room yet would get a 403.
  waitForAccess: true,
  onGap: () => say("Some messages are no longer stored."),
  onConnection({ state }) {
    find("#logout").hidden = session === undefined;
    say(state === "open" ? `Connected as ${session.user}.` : "Reconnecting…");
  },
});
try {
  for await (const message of messages) show(message);
} catch (failure) {
  await showFailure(failure);
}
