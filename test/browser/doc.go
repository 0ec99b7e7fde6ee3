// Package browser tests the dashboard in a real Chromium. It is a separate module, so users of Jatah do not download
// the browser driver.
//
// Run the tests with JATAH_SCREENSHOTS=1 to renew the pictures of docs/how-to/dashboard.md.
package browser
