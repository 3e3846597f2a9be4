// The entry point: login, routing by the URL's fragment, and keyboard shortcuts.
import "uplot/dist/uPlot.min.css";
import "./styles/base.css";
import "./styles/layout.css";
import "./styles/components.css";
import { type FunctionComponent, render } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { showsPrincipal, useQuery } from "./api";
import { Empty, ErrorState, IsCurrent, Loading, Page } from "./components/layout";
import { applyTheme, Sidebar } from "./components/sidebar";
import { Toast } from "./components/toast";
import { showOverridesAsEscapes } from "./overrides";
import { MyAccess } from "./pages/access";
import { Acls } from "./pages/acls";
import { Audit } from "./pages/audit";
import { BrokerPage, Brokers } from "./pages/brokers";
import { CheckAccess } from "./pages/check";
import { Clients } from "./pages/clients";
import { GroupPage } from "./pages/group";
import { Groups } from "./pages/groups";
import { Guardrails } from "./pages/guardrails";
import { Login } from "./pages/login";
import { Mirrors } from "./pages/mirrors";
import { Overview } from "./pages/overview";
import { QueuePage, Queues } from "./pages/queues";
import { Reassignments } from "./pages/reassignments";
import { RolePage, Roles } from "./pages/roles";
import { SchemaPage, Schemas } from "./pages/schemas";
import { TopicPage } from "./pages/topic";
import { Topics } from "./pages/topics";
import { Users } from "./pages/users";
import type { Session } from "./types";

const PAGES = new Map<string, FunctionComponent<{ name: string; tab?: string; query: URLSearchParams }>>([
  ["overview", Overview],
  ["brokers", Brokers],
  ["broker", BrokerPage],
  ["topics", Topics],
  ["topic", TopicPage],
  ["schemas", Schemas],
  ["schema", SchemaPage],
  ["groups", Groups],
  ["group", GroupPage],
  ["queues", Queues],
  ["queue", QueuePage],
  ["clients", Clients],
  ["mirrors", Mirrors],
  ["reassignments", Reassignments],
  ["users", Users],
  ["acls", Acls],
  ["roles", Roles],
  ["role", RolePage],
  ["guardrails", Guardrails],
  ["audit", Audit],
  ["my-access", MyAccess],
  ["check", CheckAccess],
]);

const NotFound = () => (
  <Page title="Not found">
    <Empty title="There is no such page">
      <a href="#/overview">Go to the overview</a>
    </Empty>
  </Page>
);

function currentRoute() {
  const [path, ...search] = location.hash.slice(2).split("?");
  const query = new URLSearchParams(search.join("?"));
  return { path: path || "overview", name: query.get("name") ?? "", tab: query.get("tab") ?? undefined, query };
}

function Shell({ session }: { session: Session }) {
  const [{ path, name, tab, query }, setRoute] = useState(currentRoute);
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    const update = () => setRoute(currentRoute());
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  useEffect(() => {
    main.current?.focus();
    scrollTo(0, 0);
  }, [path, name]);
  const Current = PAGES.get(path) ?? NotFound;
  return (
    <div class="shell">
      <Sidebar session={session} path={path} />
      <main ref={main} tabIndex={-1}>
        {session.has_quorum === false && (
          <p role="alert" class="notice bad">
            This node has no metadata quorum. Leaders, replicas and brokers are shown as they last were.
          </p>
        )}
        <IsCurrent.Provider value={session.has_quorum !== false}>
          <Current key={name} name={name} tab={tab} query={query} />
        </IsCurrent.Provider>
      </main>
      <Toast />
    </div>
  );
}

function App() {
  const { data: session, error } = useQuery<Session>("session");
  const wasLoggedIn = useRef(false);
  wasLoggedIn.current ||= Boolean(session?.principal);
  showsPrincipal(session?.principal ?? null);
  if (!session) return error ? <ErrorState error={error} /> : <Loading />;
  return session.principal === null ? (
    <Login session={session} hasEnded={wasLoggedIn.current} />
  ) : (
    <Shell key={session.principal} session={session} />
  );
}

addEventListener("keydown", (event) => {
  if (event.key !== "/" || document.activeElement?.closest("input, textarea, select, dialog")) return;
  event.preventDefault();
  document.querySelector<HTMLElement>("input[type=search]")?.focus();
});
applyTheme();
showOverridesAsEscapes();
render(<App />, document.getElementById("app") ?? document.body);
