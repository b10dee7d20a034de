/** The page's frame: the node's name, the navigation, and the view that the URL selects. */
import type { Identity } from "@jangada/client";
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Access } from "../access/access.js";
import { node } from "../api.js";
import { Cluster } from "../cluster.js";
import { Connections } from "../connections.js";
import { Account, Admitted } from "../login.js";
import { Messages } from "../messages.js";
import { Notice } from "../notice.js";
import { NodeFigures } from "../overview/node-figures.js";
import { Overview } from "../overview/overview.js";
import { mayManage, mayMonitor } from "../rights.js";
import { hashOf, type Route, routeOf, VIEWS, type View } from "../route.js";
import { Sessions } from "../sessions.js";
import { Topics } from "../topics.js";
import { useLogin } from "../use-login.js";
import { usePolled } from "../use-polled.js";
import type { ViewProps } from "../view.js";

const TITLES: Readonly<Record<View, string>> = {
  topics: "Topics",
  clients: "Clients",
  work: "Work",
  cluster: "Cluster",
  access: "Access",
};

function useRoute(): Route {
  const [route, setRoute] = useState(() => routeOf(location.hash));
  useEffect(() => {
    const follow = (): void => setRoute(routeOf(location.hash));
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return route;
}

const MONITORING: ReadonlySet<View> = new Set(["clients", "cluster"]);
const mayView = (identity: Identity, view: View): boolean => !MONITORING.has(view) || mayMonitor(identity);

export function App(): VNode {
  const route = useRoute();
  const login = useLogin(3_000);
  const { view } = route;
  const title = login.showsForm ? "Log in" : TITLES[view];
  useEffect(() => {
    document.title = `${title} · Jangada`;
  }, [title]);
  return (
    <Notice user={login.identity?.user}>
      <header>
        <h1>Jangada</h1>
        {login.identity !== null && !login.showsForm && <Views identity={login.identity} current={view} />}
        <Account login={login} />
      </header>
      <main>
        <Admitted login={login}>{(identity) => viewOf({ route, identity })}</Admitted>
      </main>
    </Notice>
  );
}

function Views({ identity, current }: { readonly identity: Identity; readonly current: View }): VNode {
  return (
    <>
      {mayMonitor(identity) && <NodeName />}
      <nav aria-label="Views">
        {VIEWS.filter((view) => mayView(identity, view)).map((view) => (
          <a key={view} href={hashOf(view)} aria-current={view === current ? "page" : undefined}>
            {TITLES[view]}
          </a>
        ))}
      </nav>
      <div class="elsewhere">
        <a href="docs">API docs</a>
        <a href="chat">Chat</a>
      </div>
      {identity.open && (
        <a class="account" href={hashOf("access")}>
          open, no users
        </a>
      )}
    </>
  );
}

function viewOf({ route, identity }: ViewProps): VNode {
  const { view } = route;
  if (!mayView(identity, view)) {
    return (
      <section aria-label={TITLES[view]}>
        <h2>{TITLES[view]}</h2>
        <p class="hint">
          This view is for administrators, and for users who may read <code>$SYS/#</code>.{" "}
          <a href={hashOf("topics")}>Go to the topics</a>.
        </p>
      </section>
    );
  }
  switch (view) {
    // The tree of topics, and the page of the one that is open.
    case "topics":
      return route.topic === "" ? (
        <Topics sort={route.sort} mayAct={mayManage(identity)} />
      ) : (
        <Messages topic={route.topic} from={route.from} identity={identity} />
      );
    // Connections, sessions and refused clients.
    case "clients":
      return (
        <div class="overview">
          <Connections sort={route.sort} mayAct={mayManage(identity)} />
          <Sessions mayAct={mayManage(identity)} />
        </div>
      );
    // Consumers, bridges and delayed messages.
    case "work":
      return <section aria-label="Work" />;
    case "cluster":
      return (
        <div class="overview">
          <Overview />
          <Cluster mayAct={mayManage(identity)} />
          <NodeFigures />
        </div>
      );
    case "access":
      return <Access identity={identity} part={route.part ?? "users"} />;
  }
}

/** Which node this is, and whether it leads. */
function NodeName(): VNode {
  const { answer, failure } = usePolled(node.cluster, 5_000);
  if (failure !== null) return <p class="failure">{failure}</p>;
  if (answer === null) return <p>…</p>;
  const { nodeId, leaderId, members } = answer;
  const role =
    leaderId === nodeId ? "leads" : leaderId === "" ? "knows no leader" : `follows node ${leaderId}`;
  return (
    <p>{members.length === 1 ? `node ${nodeId}, alone` : `node ${nodeId} of ${members.length}, ${role}`}</p>
  );
}
