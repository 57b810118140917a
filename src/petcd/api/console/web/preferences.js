// Stores the theme, the language and dismissed advice. With a client certificate, `petcd console` has a
// new origin at each start, so it uses cookies of the parent domain. Other local servers can read those.

const DOMAIN = "petcd.localhost";
const YEAR_S = 365 * 86400;

const cookies = {
  getItem: (name) => new URLSearchParams(document.cookie.replaceAll("; ", "&")).get(name),
  setItem(name, value) {
    document.cookie = `${new URLSearchParams({ [name]: value })}; domain=${DOMAIN}; max-age=${value ? YEAR_S : 0}; samesite=strict`;
  },
};

export const preferences = location.hostname.endsWith(`.${DOMAIN}`) ? cookies : localStorage;
