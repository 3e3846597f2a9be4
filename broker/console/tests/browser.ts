// Drives the console in Chromium.
import { execFileSync } from "node:child_process";
import { type Browser, chromium, type Page } from "playwright-core";
import { type Node, PASSWORD } from "./nodes";

export function launch() {
  const executablePath = process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim();
  return chromium.launch({
    executablePath,
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ],
  });
}

/** Script errors, policy violations and requests to other origins, from all tabs. */
export const violations: string[] = [];

export class Tab {
  constructor(
    readonly page: Page,
    readonly node: Node,
  ) {}

  static async open(browser: Browser, node: Node) {
    const page = await browser.newPage({ viewport: { width: 1360, height: 800 }, timezoneId: "Asia/Tokyo" });
    page.on("pageerror", (error) => violations.push(String(error.stack)));
    page.on("console", (message) => /Content Security|Trusted/.test(message.text()) && violations.push(message.text()));
    page.on("request", (request) => request.url().startsWith(node.url) || violations.push(request.url()));
    await page.goto(node.url);
    return new Tab(page, node);
  }

  static async openAsAdmin(browser: Browser, node: Node) {
    const tab = await Tab.open(browser, node);
    await tab.logIn("admin");
    await tab.see("Brokers online");
    return tab;
  }

  /** Returns the open dialog, or else the page. */
  private get scope() {
    return this.page.locator("body, dialog[open]").last();
  }

  go(route: string) {
    return this.page.goto(`${this.node.url}/#/${route}`);
  }

  see(text: string | RegExp) {
    return this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  row(text: string | RegExp) {
    return this.scope.locator("tbody tr", { hasText: text });
  }

  /** Presses a button, in the table row that contains `row` if that is given. */
  press(name: string, row?: string | RegExp) {
    return (row ? this.row(row) : this.scope).getByRole("button", { name, exact: true }).click();
  }

  follow(name: string) {
    return this.page.getByRole("link", { name, exact: true }).click();
  }

  choose(name: string, option: string) {
    return this.scope.getByRole("combobox", { name }).selectOption(option);
  }

  async fill(fields: Record<string, string>) {
    for (const [label, value] of Object.entries(fields))
      await this.scope.getByLabel(label).and(this.page.locator("input, textarea")).fill(value);
  }

  async logIn(user: string, password = PASSWORD) {
    await this.fill({ Username: user, Password: password });
    await this.press("Log in");
  }

  loaded() {
    return this.page.locator("main:has(h1):not(:has([aria-busy]))").waitFor();
  }

  /** Returns the labels of the page's buttons, once it knows the user's rights. */
  async buttons() {
    await this.loaded();
    return this.page.locator("main button").allTextContents();
  }

  /** Saves the page in both themes, if SCREENSHOTS names a directory. */
  async screenshot(name: string) {
    if (!process.env.SCREENSHOTS) return;
    await this.loaded();
    await this.page.mouse.move(0, 0);
    for (const colorScheme of ["dark", "light"] as const) {
      await this.page.emulateMedia({ colorScheme });
      await this.page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${colorScheme}.png` });
    }
  }
}
