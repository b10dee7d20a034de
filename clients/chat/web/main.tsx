/**
 * The chat web page. The room name comes from the URL fragment (#lobby). The display name is the logged-in
 * user's name, or else a name saved in local storage.
 */
import { render, type VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Account, LoginGate } from "../../dashboard/src/login.tsx";
import { Notice } from "../../dashboard/src/notice.tsx";
import { useAuthentication } from "../../dashboard/src/use-authentication.ts";
import { messageOf } from "../../dashboard/src/use-polled.ts";
import { useRoom } from "./use-room.ts";

const NAME_KEY = "jangada chat name";
/** The pattern for a display name. A name must be a single topic level, as in `jangada chat`. */
const ONE_LEVEL = "[^\\/+#]{1,64}";

/**
 * Returns the saved display name, or `null` if there is none. If the browser blocks site storage, the page
 * asks for the name on each visit.
 */
function savedName(): string | null {
  try {
    return localStorage.getItem(NAME_KEY);
  } catch {
    return null;
  }
}

function saveName(name: string): void {
  try {
    localStorage.setItem(NAME_KEY, name);
  } catch {
    // Site storage is unavailable, so the page will ask for the name again on the next visit.
  }
}

function roomInAddress(): string {
  const written = location.hash.slice(1);
  try {
    return decodeURIComponent(written) || "lobby";
  } catch {
    // A hand-typed room name such as "50%" is not valid percent-encoding, so use it as it is.
    return written;
  }
}

function Chat(): VNode {
  const [room, setRoom] = useState(roomInAddress);
  const [chosen, setName] = useState(savedName);
  useEffect(() => {
    const follow = (): void => setRoom(roomInAddress());
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  const introduce = (given: string): void => {
    saveName(given);
    setName(given);
  };
  const login = useAuthentication(30_000);
  const user = login.identity?.user ?? null;
  const name = user !== null && new RegExp(`^${ONE_LEVEL}$`).test(user) ? user : chosen;
  return (
    <Notice user={user}>
      <header>
        <h1>{room}</h1>
        {name === null || name === user || login.showsForm ? null : <p>as {name}</p>}
        <Account auth={login} />
      </header>
      <main>
        <LoginGate auth={login}>
          {({ read, write }) =>
            name === null ? (
              <NameForm onName={introduce} />
            ) : (
              <ChatRoom rights={JSON.stringify([read, write])} room={room} name={name} />
            )
          }
        </LoginGate>
      </main>
    </Notice>
  );
}

function NameForm({ onName }: { readonly onName: (name: string) => void }): VNode {
  const [name, setName] = useState("");
  const submit = (event: Event): void => {
    event.preventDefault();
    onName(name);
  };
  return (
    <section>
      <form class="row" onSubmit={submit}>
        <label>
          Who are you?
          <input
            required
            pattern={ONE_LEVEL}
            value={name}
            onInput={({ currentTarget }) => setName(currentTarget.value)}
          />
        </label>
        <button type="submit">Come in</button>
      </form>
    </section>
  );
}

function ChatRoom({ room, name, rights }: Readonly<Record<"room" | "name" | "rights", string>>): VNode {
  const { words, here, trouble, say } = useRoom(room, name, rights);
  const [text, setText] = useState("");
  const [failure, setFailure] = useState<string | null>(null);
  const log = useRef<HTMLDivElement>(null);
  useEffect(() => {
    log.current?.scrollTo({ top: log.current.scrollHeight });
  }, [words]);
  const submit = (event: Event): void => {
    event.preventDefault();
    setText("");
    say(text).then(
      () => setFailure(null),
      (error: unknown) => setFailure(`not sent: ${messageOf(error)}`),
    );
  };
  return (
    <section>
      <p class="state">
        <span class={`dot ${trouble === null ? "open" : "lost"}`} aria-hidden="true" />
        {trouble ?? (here.length === 0 ? "connected" : `here: ${here.join(", ")}`)}
      </p>
      <div class="tail" role="log" aria-label="Messages" ref={log}>
        <ol>
          {words.map((said) => (
            <li key={said.id}>
              <b>{said.from}</b>: {said.text}
            </li>
          ))}
        </ol>
      </div>
      <form class="row" onSubmit={submit}>
        <label>
          Say
          <input required value={text} onInput={({ currentTarget }) => setText(currentTarget.value)} />
        </label>
        <button type="submit">Send</button>
      </form>
      {failure === null ? null : <p class="failure">{failure}</p>}
    </section>
  );
}

render(<Chat />, document.body);
