import { call, toFailure } from "../api";
import type { Session } from "../types";
import { announce } from "./toast";

/** The sections, each with the SVG path of its icon. */
const SECTIONS = {
  Overview: "M3 12h4l3-8 4 16 3-8h4",
  Brokers: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h.1M7.5 17h.1",
  Topics: "M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5",
  Schemas: "M9 4C4 4 9 12 4 12c5 0 0 8 5 8M15 4c5 0 0 8 5 8-5 0 0 8-5 8",
  Groups: "M9 3h6v6H9zM3 16h6v5H3zM15 16h6v5h-6zM12 9v3M6 16v-4h12v4",
  Queues: "M4 6v12M8 6v12M12 6v12M16 12h5M18 9l3 3-3 3",
  Clients: "M5 20v-6M12 20V4M19 20V10",
  Mirrors: "M9 9h11v11H9zM5 15H4V4h11v1",
  Reassignments: "M4 8h16l-4-4M20 16H4l4 4",
  Users: "M12 4a4 4 0 100 8 4 4 0 000-8M4 21c1-7 15-7 16 0",
  ACLs: "M12 3l8 3c0 8-2 12-8 15-6-3-8-7-8-15zM9 12l2 2 4-5",
  Roles: "M9 5a3 3 0 100 6 3 3 0 000-6M3 19c1-6 11-6 12 0M16 5a3 3 0 010 6M18 15q2.5 1 3 4",
  Guardrails: "M3 8h18v5H3zM7 13v7M17 13v7M7 5v3M17 5v3",
  Audit: "M12 3a9 9 0 100 18 9 9 0 000-18M12 7v5l3 3",
  "My access": "M8 11a4 4 0 100 8 4 4 0 000-8M11 12l9-8M16 8l3 3",
};

export function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "system";
}

function ThemePicker() {
  return (
    <select
      aria-label="Theme"
      value={document.documentElement.dataset.theme}
      onChange={(event) => {
        localStorage.setItem("theme", event.currentTarget.value);
        applyTheme();
      }}
    >
      <option value="system">System theme</option>
      <option value="light">Light theme</option>
      <option value="dark">Dark theme</option>
    </select>
  );
}

const logOut = () =>
  call("DELETE", "session").then(
    () => location.reload(),
    (error) => announce(toFailure(error).message),
  );

export function Sidebar({ session, path }: { session: Session; path: string }) {
  return (
    <aside>
      <div class="brand">
        <img src="icon.svg" alt="" width="30" height="30" />
        goatQ
      </div>
      <nav aria-label="Main">
        {Object.entries(SECTIONS).map(([label, icon]) => {
          const section = label.toLowerCase().replace(" ", "-");
          return (
            <a
              key={label}
              href={`#/${section}`}
              aria-current={[path, `${path}s`].includes(section) ? "page" : undefined}
            >
              <svg viewBox="0 0 24 24" aria-hidden="true">
                <path d={icon} />
              </svg>
              {label}
            </a>
          );
        })}
      </nav>
      <div class="account">
        {session.methods.length > 0 && (
          <div class="row spread">
            <strong>{session.principal?.replace(/^User:/, "")}</strong>
            {!session.methods.includes("certificate") && (
              <button class="link" onClick={logOut}>
                Log out
              </button>
            )}
          </div>
        )}
        <ThemePicker />
        <span class="muted">
          Node {session.node} · version {session.version}
        </span>
      </div>
    </aside>
  );
}
