// Package migration is the family of what applies while PD migrates Regions: the store limits, the speed that
// determines them, and the progress of the leaving stores.
package migration
