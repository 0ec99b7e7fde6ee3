// Package browser tests the dashboard, the playground and the report of "jatah advise" in a real Chromium. It is a
// separate module, so users of Jatah do not download the browser driver.
//
// Run the tests with JATAH_SCREENSHOTS=1 to renew the pictures in docs/how-to/dashboard.
package browser
