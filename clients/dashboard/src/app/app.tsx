/** The dashboard's root component, which renders the header and the view that the URL selects. */
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Access } from "../access/access.tsx";
import { AlarmsView } from "../alarms/alarms-view.tsx";
import { ClientsView } from "../clients/clients-view.tsx";
import { LoginGate } from "../login.tsx";
import { Notice } from "../notice.tsx";
import { useOutdated } from "../outdated.ts";
import { ClusterView } from "../overview/overview.tsx";
import { type Report, useReport } from "../overview/use-report.ts";
import { mayManage, mayTrace, mayView } from "../permissions.ts";
import { RetentionView } from "../retention/retention-view.tsx";
import { hashOf, type Route, routeOf, TITLES } from "../route.ts";
import { SchemasView } from "../schemas/schemas-view.tsx";
import { MayTrace } from "../topic/trace-link.tsx";
import { TopicsView } from "../topics/topics-view.tsx";
import { useAuthentication } from "../use-authentication.ts";
import type { Polled } from "../use-polled.ts";
import type { ViewProps } from "../view.ts";
import { NO_LEADER } from "../wording.ts";
import { WorkView } from "../work/work-view.tsx";
import { Header } from "./header.tsx";
import { leaderOf } from "./members.ts";

function useRoute(): Route {
  const [route, setRoute] = useState(() => routeOf(location.hash));
  useEffect(() => {
    const follow = (): void => setRoute(routeOf(location.hash));
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return route;
}

export function App(): VNode {
  const route = useRoute();
  const auth = useAuthentication(3_000);
  const { view } = route;
  const report = useReport(auth.showsForm ? null : auth.identity, view === "cluster");
  const unanswered = useOutdated() ?? auth.failure;
  const current = report.failure === null ? report.result : null;
  // A node without a leader still answers some reads from its own copy, which may be behind.
  const isCutOff = current !== null && leaderOf(current) === undefined;
  const outdated = unanswered ?? (isCutOff ? NO_LEADER : null);
  // The Cluster tab needs no leader, and says what to do without one.
  const isDimmed = !auth.showsForm && (unanswered !== null || (isCutOff && view !== "cluster"));
  const title = auth.showsForm ? "Log in" : TITLES[view];
  useEffect(() => {
    document.title = `${title} · Jangada`;
  }, [title]);
  return (
    <Notice user={auth.identity?.user}>
      <Header auth={auth} view={view} report={current} outdated={outdated} />
      <main class={isDimmed ? "outdated" : undefined}>
        <LoginGate auth={auth}>{(identity) => viewOf({ route, identity }, report)}</LoginGate>
      </main>
    </Notice>
  );
}

function viewOf({ route, identity }: ViewProps, report: Polled<Report | null>): VNode {
  const { view } = route;
  const isTrace = view === "clients" && route.trace !== "";
  if (!(isTrace ? mayTrace(identity) : mayView(identity, view))) {
    return (
      <section aria-label={TITLES[view]}>
        <h2>{TITLES[view]}</h2>
        <p class="hint">
          This view is for administrators
          {view !== "alarms" && (
            <>
              , and for users who may read <code>$SYS/#</code>
            </>
          )}
          . <a href={hashOf("topics")}>Go to the topics</a>.
        </p>
      </section>
    );
  }
  switch (view) {
    // The Topics tab shows the topic tree and the selected topic's page.
    case "topics":
      return (
        <MayTrace.Provider value={mayTrace(identity)}>
          <TopicsView route={route} identity={identity} />
        </MayTrace.Provider>
      );
    case "alarms":
      return <AlarmsView route={route} identity={identity} />;
    case "retention":
      return <RetentionView key={route.topic} route={route} identity={identity} />;
    case "schemas":
      return <SchemasView route={route} identity={identity} />;
    // The Clients tab shows connections, sessions and refused clients.
    case "clients":
      return <ClientsView route={route} identity={identity} />;
    // The Work tab shows consumers, bridges and delayed messages.
    case "work":
      return <WorkView route={route} identity={identity} />;
    case "cluster":
      return <ClusterView report={report} mayAct={mayManage(identity)} />;
    case "access":
      return <Access identity={identity} part={route.part ?? "users"} />;
  }
}
