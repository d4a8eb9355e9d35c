// Package observe is the family of the packages that read an open cluster for a report or a check. They collect
// what the packages of analysis decide on, and change neither a store nor a setting. Packages sampling
// and evidence also keep observations in local files.
package observe
