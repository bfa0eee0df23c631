// Remembers how the user arranges the sidebar. A cookie lets the server render it that way, so that nothing moves while a
// page loads. It lists the expanded sections, and `collapsed` for a hidden sidebar, separated by dots.
"use strict";
(() => {
  const sidebar = document.getElementById("sidebar"), toggle = document.getElementById("sidebar-toggle");
  if (!sidebar || !toggle) return;
  const canDock = () => getComputedStyle(document.body).getPropertyValue("--can-dock") !== "";
  const save = () => {
    const sections = [...sidebar.querySelectorAll("[data-stays-open]")].map((section) => section.getAttribute("data-section"));
    const items = [sidebar.classList.contains("collapsed") ? "collapsed" : "docked", ...sections];
    document.cookie = `elpis-sidebar=${items.join(".")}; Path=/; Secure; SameSite=Lax; Max-Age=31536000`;
  };
  /** The browser reports the state of the drawer itself. */
  const showState = () => { toggle.ariaExpanded = canDock() ? String(!sidebar.classList.contains("collapsed")) : null; };

  toggle.addEventListener("click", (event) => {
    if (!canDock() || sidebar.matches(":popover-open")) return;
    event.preventDefault();
    sidebar.classList.toggle("collapsed");
    showState();
    save();
  });
  for (const section of sidebar.querySelectorAll("details")) {
    section.firstElementChild?.addEventListener("click", () => {
      section.toggleAttribute("data-stays-open", !section.open);
      save();
    });
  }
  addEventListener("resize", showState);
  showState();
  // Show the current section, and the headings that follow it.
  const current = sidebar.querySelector("[aria-current]")?.parentElement;
  if (current) sidebar.scrollTop = current.offsetTop + current.offsetHeight + 80 - sidebar.clientHeight;
})();
